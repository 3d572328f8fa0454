package series

import (
	"errors"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// fileTail is a large file of which only the bytes from an offset on exist.
type fileTail struct {
	vfs.File
	from int64
}

func (f fileTail) WriteAt(b []byte, at int64) (int, error) { return f.File.WriteAt(b, at-f.from) }

func (f fileTail) ReadAt(b []byte, at int64) (int, error) {
	if at < f.from {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(b, at-f.from)
}

func TestTreeFileGrowsBeyond4GiB(t *testing.T) {
	const from = 1<<32 - 1000
	disk, state := vfs.NewMem(), newFixture(t, 200).state.export()
	e := must(engine.Open(engine.Options{Store: storage.NewMemRows()}))
	must(e.Load(1, nil, func(yield func(engine.Entry) bool) { must(0, state(yield)) }))
	trees := cachedTrees{size: from}
	must(0, trees.write(t.Context(), fileTail{must(disk.Create("trees", "")), from}, e))

	file := &treeFile{file: fileTail{must(disk.Open("trees")), from}, recent: map[rowstore.Address][]byte{}}
	rows := must(storage.OpenPebble(disk, "/rows", storage.PebbleOptions{MemTableBytes: 1 << 20, CacheBytes: 1 << 20}))
	e = must(engine.Open(engine.Options{Store: seededStore{rows, file}}))
	e.Adopt(1, nil, must(engine.DecodeTrees(trees.roots)))
	if err := errors.Join(e.VerifyExcept(func(*engine.Entry) bool { return true }), rows.Close()); err != nil || trees.size < 1<<32 {
		t.Errorf("a file of %d bytes gives %v", trees.size, err)
	}
}

func (f *encryptedFixture) treeFiles() []string { return must(filepath.Glob(f.cache + "/*/trees/*")) }

func TestTreeFileIsRewrittenWhenAThirdOfItsRowsAreGone(t *testing.T) {
	trees := cachedTrees{size: 1000, firstSize: 1000, firstRows: 100} // deleting a range appends almost nothing
	if trees.wasteful(70) || !trees.wasteful(60) {
		t.Errorf("with 70 rows: %t; with 60: %t", trees.wasteful(70), trees.wasteful(60))
	}
}

func TestFailedBackupLeavesNoTreeFile(t *testing.T) {
	f := newEncrypted(t, 100)
	_, _, _ = f.add()
	before, w := f.treeFiles(), must(f.Create(f.recipients()))
	cache := must(w.OpenCache(f.cache))
	must(f.extendCached(cache, &must(cache.Recall())[0]))
	must(f.extendCached(cache, &Chain{Group: 1}))
	must(0, errors.Join(cache.Close(), w.Close()))
	if after := f.treeFiles(); !slices.Equal(after, before) {
		t.Errorf("the cache had %v, and has %v", before, after)
	}
}

// Otherwise every later backup is a full copy, if the disk has no room for two files.
func TestUnusableTreeFileGivesWayOnAFullDisk(t *testing.T) {
	f := newEncrypted(t, 100)
	_, _, _ = f.add()
	w := must(f.Create(f.recipients()))
	cache, x := must(w.OpenCache(f.cache)), &Index{Chains: make([]Chain, 1)}
	cache.dir.fs = fullDisk(cache.dir.fs, true)
	must(f.extendCached(cache, &x.Chains[0]))
	if err := cache.Save("name", x); !errors.Is(err, syscall.ENOSPC) || f.treeFiles() != nil {
		t.Errorf("saving gives %v, and leaves %v", err, f.treeFiles())
	}
	must(0, errors.Join(cache.Close(), w.Close()))
}

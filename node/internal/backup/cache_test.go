package backup_test

import (
	"bytes"
	"compress/flate"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io/fs"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node/internal/backup"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// treeFile returns the cache's only one.
func (x *target) treeFile() string {
	files := must(filepath.Glob(x.cache + "/*/trees/*"))
	if len(files) != 1 {
		x.Fatalf("the cache has the files %v", files)
	}
	return files[0]
}

func TestWorkOfABackupFollowsTheChanges(t *testing.T) {
	testenv.FullTier(t)
	measure := func(keys int) (size, read, added int64) {
		x := newSite(t, 1, keys).target("series", false, true)
		for range 5 { // the share that a layer repeats counts bytes, and the first rows are small
			x.backUp()
		}
		size = bytesOf(x.treeFile())
		x.put([]int{keys / 4, keys / 2, keys / 4 * 3})
		x.verify(x.backUp())
		added = bytesOf(x.treeFile()) - size
		t.Logf("%d keys: of %d bytes of trees, a backup reads %d, and adds %d", keys, size, x.fromCache, added)
		return size, x.fromCache, added
	}
	small, readSmall, addedSmall := measure(3000)
	large, readLarge, addedLarge := measure(24_000)
	// The fortieth that a layer repeats is read three times, and the trees get deeper.
	if more := large - small; readSmall == 0 || readLarge-readSmall > more/8 || addedLarge-addedSmall > more/100 {
		t.Error("the work grows with the state")
	}
}

func TestCacheHasBoundedGarbageAndNoValues(t *testing.T) {
	testenv.FullTier(t)
	x := newSite(t, 1, 2000).target("series", false, true)
	secret, files, largest := []byte(rand.Text()), map[string]bool{}, int64(0)
	for range 12 {
		x.change()
		_, _, err := x.client.Txn(t.Context(), kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("secret"), Value: secret}}})
		b := must(x.backUp(), err)
		if b.Uncached != nil {
			t.Error(b.Uncached)
		}
		files[x.treeFile()], largest = true, max(largest, bytesOf(x.treeFile()))
	}
	x.requireIncremental()
	fresh := x.target("fresh", false, true)
	fresh.backUp()
	if live := bytesOf(fresh.treeFile()); largest > 2*live || len(files) < 2 || len(files) > 6 {
		t.Errorf("%d files had up to %d bytes, for trees of %d", len(files), largest, live)
	}
	must(0, filepath.WalkDir(x.cache, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && bytes.Contains(must(os.ReadFile(path)), secret) {
			t.Errorf("%s has a value", path)
		}
		return err
	}))
}

// No change touches the leaf, so it is first read when the file is written anew.
func TestCorruptLeafOfTheCacheCostsOneFullCopy(t *testing.T) {
	testenv.FullTier(t)
	x := newSite(t, 1, 2000).target("series", false, true)
	x.backUp()
	raw := must(os.ReadFile(x.treeFile()))
	raw[bytes.Index(raw, []byte("key/0000018"))] ^= 1
	must(0, os.WriteFile(x.treeFile(), raw, 0o600))
	for range 10 {
		x.put(mathrand.Perm(1500)[:40])
		b := x.backUp()
		x.verify(b)
		if b.Uncached == nil {
			continue
		}
		if !strings.Contains(b.Uncached.Error(), "is a full copy") || x.percent(b.Written) < 100 {
			t.Errorf("the backup writes %d bytes, and warns %v", b.Written, b.Uncached)
		}
		x.requireIncremental()
		return
	}
	t.Error("no backup has noticed the damage")
}

// The digest gives the certified root too.
func TestBackupWithADigestInPlaceOfARowIsRefused(t *testing.T) {
	x := newSite(t, 1, 100).target("series", false, false)
	first := x.backUp()
	x.write(func(w *series.Writer) {
		index := must(w.Index(first.Name))
		var layer bytes.Buffer
		must(0, w.Read(&index.Chains[0], func(e engine.Entry) bool {
			if len(e.Value) >= valueBytes {
				e = e.WithoutValue()
			}
			layer.Write(append(binary.AppendUvarint([]byte{byte(e.Kind), 0}, uint64(len(e.Key))), e.Key...))
			layer.Write(append(binary.AppendUvarint(nil, uint64(len(e.Value))), e.Value...))
			return true
		}))
		file := bytes.NewBufferString("tagma backup layer 1\n")
		deflate := must(flate.NewWriter(file, flate.NoCompression))
		must(layer.WriteTo(deflate))
		must(0, deflate.Close())
		index.Chains[0].Layers[0].Part = must(w.Put(file.Bytes()))
		must(w.Commit(index))
	})
	if _, err := workcopy.Inspect(backup.Open(t.Context(), nil, x.location), t.TempDir()); !errors.Is(err, series.ErrLayers) {
		t.Errorf("verifying it gives %v", err)
	}
}

func TestFullBackupKeepsNoResumePoint(t *testing.T) {
	const spaceResume = 12 // of package engine
	s, dir := newSite(t, 1, 100), filepath.Join(t.TempDir(), "backup")
	must(backup.Options{}.Full(t.Context(), s.operator, dir))
	rows := must(storage.OpenPebble(storage.Disk(), filepath.Join(dir, datadir.RowsDir), workcopy.RowsMemory))
	_, hasRecord := rows.Peek(engine.RecordKey(0))
	_, hasPoint := rows.Peek(binary.BigEndian.AppendUint64([]byte{spaceResume}, 0))
	if err := rows.Close(); err != nil || !hasRecord || hasPoint {
		t.Errorf("record: %t; resume point: %t; %v", hasRecord, hasPoint, err)
	}
}

func TestSecondPassOfASparseCopyFetchesTheLaterChanges(t *testing.T) {
	x := newSite(t, 1, 1000).target("series", false, true)
	b := x.backUp()
	x.put([]int{500, 600})
	x.write(func(w *series.Writer) {
		b = must(backup.Options{CacheDir: x.cache}.AddInTwoPasses(t.Context(), x.operator, w, t.TempDir(), func() { x.put([]int{0, 500, 900, 1000}) }))
	})
	if share := x.percent(x.fromNodes.Load()); b.Uncached != nil || share > 50 {
		t.Errorf("it has fetched %.1f%%; cache: %v", share, b.Uncached)
	}
	x.verify(b)
	x.requireIncremental()
}

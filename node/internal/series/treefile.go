package series

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// A cache keeps the tree nodes of each group in one file. A working copy reads them in place, and
// stores the nodes that it fetches itself. The backup then appends those to the file, syncs it, and
// replaces the cache's note. The bytes that a note lists never change, so a failure leaves the old cache.
//
// Each node was compared with a certified root when it was fetched, and is not hashed again. As in
// a replica's store, its parent has its checksum. The note has those of the roots.
const (
	treesDir = "trees"

	// cachedSegment marks an address in such a file. The other bits of the segment extend the offset.
	cachedSegment = 1 << 31
	// A file is written anew once it has grown, or its trees have shrunk, by one part in garbageShare.
	// That copying is in proportion to the changes since the last time.
	garbageShare = 2

	maxRootsBytes = 1 << 20
	recentNodes   = 64 // that stay in memory; all walks are in key order
)

// cachedTrees describes the file of one group.
type cachedTrees struct {
	generation uint64 // the number of the note that first listed it
	size       int64
	roots      []byte // encoded engine.Trees
	stateBytes int64  // see churn

	// When the file was new, and had no garbage.
	firstSize int64
	firstRows uint64
}

func (t *cachedTrees) code(c *codec.Coder) {
	codec.Numbers(c, &t.generation, &t.firstRows)
	codec.Numbers(c, &t.size, &t.firstSize, &t.stateBytes)
	c.Bytes(&t.roots, maxRootsBytes)
	c.Require(t.size >= 0)
}

func (t *cachedTrees) object(group uint64) string {
	return fmt.Sprintf("%s/%d-%d", treesDir, group, t.generation)
}

// wasteful reports whether the file has too much garbage for trees of so many rows.
func (t *cachedTrees) wasteful(rows uint64) bool {
	return t.size > t.firstSize+t.firstSize/garbageShare || t.firstRows > rows+rows/garbageShare
}

// write adds the engine's trees to the file, durably, and closes it. Unless the file is empty, the engine reads from it.
func (t *cachedTrees) write(ctx context.Context, f vfs.File, e *engine.Engine) error {
	isNew, out := t.size == 0, bufio.NewWriterSize(io.NewOffsetWriter(f, t.size), bufferBytes)
	copied, err := e.CopyTrees(&packed.Copier{
		Has: func(a rowstore.Address) bool { return !isNew && a.Segment >= cachedSegment },
		Append: func(raw []byte) (rowstore.Address, error) {
			a := rowstore.Address{Segment: cachedSegment | uint32(t.size>>32), Offset: uint32(t.size), Size: uint32(len(raw)), CRC: rowstore.Checksum(raw)}
			t.size += int64(len(raw))
			_, err := out.Write(raw)
			return a, cmp.Or(err, ctx.Err())
		},
	})
	t.roots = copied.Encode()
	if isNew {
		t.firstSize, t.firstRows = t.size, copied.Rows()
	}
	return cmp.Or(err, out.Flush(), f.Sync(), f.Close())
}

// treeFile is the open file of a group. It is safe for concurrent use.
type treeFile struct {
	cachedTrees
	file vfs.File
	path string

	mu        sync.Mutex
	recent    map[rowstore.Address][]byte // at most recentNodes
	damage    error                       // of the first read that has failed
	bytesRead int64
}

func openTreeFile(d dir, group uint64, t cachedTrees) (*treeFile, error) {
	f := &treeFile{cachedTrees: t, path: d.Path(t.object(group)), recent: map[rowstore.Address][]byte{}}
	size, err := d.Size(t.object(group))
	if err == nil && size < t.size {
		err = errSize
	}
	if err == nil {
		f.file, err = d.fs.Open(f.path)
	}
	if err != nil {
		return nil, &FileError{Path: f.path, Err: err}
	}
	return f, nil
}

// read is like rowstore.Nodes.Read.
func (f *treeFile) read(a rowstore.Address, scratch *[]byte) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if raw := f.recent[a]; raw != nil {
		return raw, nil
	}
	var raw []byte
	if scratch == nil {
		raw = make([]byte, a.Size)
	} else {
		*scratch = slices.Grow((*scratch)[:0], int(a.Size))
		raw = (*scratch)[:a.Size]
	}
	n, err := f.file.ReadAt(raw, int64(a.Segment-cachedSegment)<<32|int64(a.Offset))
	f.bytesRead += int64(n)
	if a.Verify(raw[:n]) != nil {
		if err == nil || errors.Is(err, io.EOF) {
			err = errChecksum
		}
		f.damage = cmp.Or[error](f.damage, &FileError{Path: f.path, Err: err})
		return nil, f.damage
	}
	if scratch == nil {
		if len(f.recent) == recentNodes {
			clear(f.recent)
		}
		f.recent[a] = raw
	}
	return raw, nil
}

// seededStore is a working copy that can read the trees of the previous backup.
type seededStore struct {
	*storage.PebbleRows
	cached *treeFile
}

// Backend implements rowstore.Provider.
func (s seededStore) Backend(_ rowstore.Store, minSegment int) rowstore.Backend {
	return seededBackend{s.PebbleRows.Backend(s.PebbleRows, minSegment), s.cached}
}

type seededBackend struct {
	rowstore.Backend
	cached *treeFile
}

// Read implements rowstore.Nodes.
func (b seededBackend) Read(a rowstore.Address, scratch *[]byte) ([]byte, error) {
	if a.Segment >= cachedSegment {
		return b.cached.read(a, scratch)
	}
	return b.Backend.Read(a, scratch)
}

// Segments lists none, so that the engine's cleaner leaves the previous trees alone.
func (seededBackend) Segments() []rowstore.Segment { return nil }

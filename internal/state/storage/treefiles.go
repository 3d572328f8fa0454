package storage

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// treeFiles are the append-only segment files that hold the nodes of a store's Merkle
// trees. They lie among Pebble's files, and a table in Pebble says which of them count:
//
//	generation 8 | for each segment: number 4 | size 4 | CRC-32C of that many bytes 4
//
// Each batch that names tree roots also writes the table. The files are synced before
// Pebble creates an sstable, so no table becomes durable before the bytes that it lists.
// A file is unlinked only after a table without it is durable.
type treeFiles struct {
	fsys  FS
	dir   string
	cache *Cache
	pool  *filePool

	syncDue atomic.Bool // the pool needs the descriptors of the closed files

	// syncing is held while files are synced or closed. Locks are taken in this order.
	syncing sync.Mutex

	writing    sync.Mutex
	tails      [rowstore.Streams]*treeFile // each nil until its first append: an earlier run's file is never extended
	large      bool                        // the store is worth a file for each stream
	minSegment int
	generation uint64
	dropped    []*treeFile // not yet unlinked, oldest first
	newNames   bool        // the directory needs a sync

	live atomic.Pointer[[]*treeFile] // ascending; replaced under writing
}

type treeFile struct {
	*pooledFile
	number    uint32
	size, crc uint32        // of all bytes appended
	written   atomic.Uint32 // bytes handed to the operating system
	synced    uint32
	limit     uint32 // the size at which it is closed
	unwritten []byte // the end of a tail
	pinned    bool   // in the pool, until all its bytes are synced
	droppedAt uint64 // generation of the first table without it
}

const (
	treeSuffix    = ".tree"
	treeWriteSize = 512 << 10
)

func (t *treeFiles) path(number uint32) string {
	return t.fsys.PathJoin(t.dir, fmt.Sprintf("%06d%s", number, treeSuffix))
}

func (t *treeFiles) files() []*treeFile {
	if files := t.live.Load(); files != nil {
		return *files
	}
	return nil
}

func (t *treeFiles) file(number uint32) *treeFile {
	files := t.files()
	if i, ok := sort.Find(len(files), func(i int) int { return cmp.Compare(number, files[i].number) }); ok {
		return files[i]
	}
	return nil
}

func decodeTreeTable(table []byte) (generation uint64, files []*treeFile, err error) {
	if table == nil {
		return 0, nil, nil
	}
	r := wire.NewReader(table)
	for generation = r.U64(); r.Left() > 0 && r.Err() == nil; {
		f := &treeFile{number: r.U32(), size: r.U32(), crc: r.U32()}
		if len(files) > 0 && files[len(files)-1].number >= f.number {
			r.Fail()
		}
		files = append(files, f)
	}
	if r.Done() != nil {
		return 0, nil, fmt.Errorf("%w: invalid table of tree segments", ErrDamaged)
	}
	return generation, files, nil
}

// open opens the files of a durable table and removes all others.
func (t *treeFiles) open(table []byte) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	generation, files, err := decodeTreeTable(table)
	if err != nil {
		return err
	}
	t.generation = generation
	listed := map[string]bool{}
	for i, f := range files {
		path := t.path(f.number)
		if f.pooledFile, err = t.pool.openFile(t.fsys, path); err != nil {
			return unreadable(err)
		}
		f.written.Store(f.size)
		f.synced, listed[path] = f.size, true
		t.live.Store(new(files[:i+1]))
		if info, err := f.Stat(); err != nil {
			return err
		} else if info.Size() < int64(f.size) {
			return fmt.Errorf("%w: %s has %d of %d bytes", ErrDamaged, path, info.Size(), f.size)
		}
	}
	names, err := t.fsys.List(t.dir)
	for _, name := range names {
		if path := t.fsys.PathJoin(t.dir, name); err == nil && strings.HasSuffix(name, treeSuffix) && !listed[path] {
			err = t.fsys.Remove(path)
		}
	}
	return err
}

// AppendCached implements rowstore.Nodes.
func (t *treeFiles) AppendCached(to rowstore.Stream, raw, cached []byte) (a rowstore.Address, err error) {
	if t.syncDue.Load() {
		if err := t.sync(); err != nil {
			return a, err
		}
	}
	t.writing.Lock()
	defer t.writing.Unlock()
	if !t.large {
		to = rowstore.Leaves
	}
	if tail := t.tails[to]; tail == nil || tail.size >= tail.limit {
		err = t.rollStream(to)
	} else if len(tail.unwritten) >= treeWriteSize {
		err = tail.write()
	}
	if err != nil {
		return a, err
	}
	f := t.tails[to]
	a = rowstore.Address{Segment: f.number, Offset: f.size, Size: uint32(len(raw)), CRC: rowstore.Checksum(raw)}
	f.size, f.crc = f.size+a.Size, crc32.Update(f.crc, castagnoli, raw)
	if f.unwritten = append(f.unwritten, raw...); cached != nil {
		t.cache.addNode(nodeKey{t, a}, cached)
	}
	return a, nil
}

// roll closes the files of all streams, and starts one that is empty.
func (t *treeFiles) roll() error {
	for stream := range rowstore.Streams {
		if err := t.closeTail(stream); err != nil {
			return err
		}
	}
	return t.rollStream(rowstore.Leaves)
}

func (t *treeFiles) closeTail(stream rowstore.Stream) error {
	if f := t.tails[stream]; f != nil {
		if err := f.write(); err != nil {
			return err
		}
		f.unwritten, t.tails[stream] = nil, nil
	}
	return nil
}

// rollStream starts the next file of a stream.
func (t *treeFiles) rollStream(stream rowstore.Stream) (err error) {
	if err := t.closeTail(stream); err != nil {
		return err
	}
	f, files := &treeFile{number: 1, pinned: true}, t.files()
	if len(files) > 0 {
		f.number += files[len(files)-1].number
	}
	file, err := t.fsys.Create(t.path(f.number), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	f.pooledFile = t.pool.adopt(file, t.fsys, t.path(f.number))
	t.syncDue.Store(t.pool.full())
	t.tails[stream], f.limit, t.newNames = f, rowstore.SegmentLimit(totalSize(files), t.minSegment), true
	t.large = int(f.limit) > t.minSegment
	t.live.Store(new(append(slices.Clip(files), f)))
	return nil
}

func totalSize(files []*treeFile) (size int64) {
	for _, f := range files {
		size += int64(f.size)
	}
	return size
}

// write empties the write buffer and starts the writeback, so that a later sync does not
// flood the disk on which the WAL waits.
func (f *treeFile) write() error {
	if len(f.unwritten) == 0 {
		return nil
	}
	if _, err := f.Write(f.unwritten); err != nil {
		return err
	}
	f.unwritten = f.unwritten[:0]
	f.written.Store(f.size)
	_, err := f.SyncTo(int64(f.size))
	return err
}

// Read implements rowstore.Nodes.
func (t *treeFiles) Read(a rowstore.Address, scratch *[]byte) (raw []byte, err error) {
	if scratch == nil {
		if raw = t.cache.node(nodeKey{t, a}); raw == nil {
			if raw, err = t.Read(a, new([]byte)); err == nil {
				t.cache.addNode(nodeKey{t, a}, raw)
			}
		}
		return raw, err
	}
	*scratch = slices.Grow((*scratch)[:0], int(a.Size))
	raw = (*scratch)[:a.Size]
	n := 0
	if f := t.file(a.Segment); f != nil {
		if n, err = t.readAt(f, raw, a.Offset); err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
	if err := a.Verify(raw[:n]); err != nil {
		return nil, fmt.Errorf("%s: %w", t.path(a.Segment), err)
	}
	return raw, nil
}

func (t *treeFiles) readAt(f *treeFile, raw []byte, offset uint32) (int, error) {
	if offset >= f.written.Load() {
		t.writing.Lock()
		defer t.writing.Unlock()
		if written := f.written.Load(); written <= offset && offset < f.size {
			return copy(raw, f.unwritten[offset-written:]), nil
		}
	}
	return f.ReadAt(raw, int64(offset))
}

// Evict implements rowstore.Nodes.
func (t *treeFiles) Evict(nodes []rowstore.Address) { t.cache.evictNodes(t, nodes) }

// Segments implements rowstore.Backend.
func (t *treeFiles) Segments() (segments []rowstore.Segment) {
	t.writing.Lock()
	defer t.writing.Unlock()
	for i, f := range t.files() {
		open := i == len(t.files())-1 || slices.Contains(t.tails[:], f)
		segments = append(segments, rowstore.Segment{Number: f.number, Size: f.size, Open: open})
	}
	return segments
}

// nextTable drops segments and returns the table of the others.
func (t *treeFiles) nextTable(drop []uint32) ([]byte, error) {
	t.writing.Lock()
	defer t.writing.Unlock()
	t.generation++
	var w wire.Writer
	w.U64(t.generation)
	var live []*treeFile
	for _, f := range t.files() {
		if slices.Contains(drop, f.number) {
			f.droppedAt, t.dropped = t.generation, append(t.dropped, f)
			continue
		}
		live = append(live, f)
		w.U32(f.number)
		w.U32(f.size)
		w.U32(f.crc)
	}
	t.live.Store(&live)
	var err error
	for _, f := range t.tails {
		if f != nil {
			err = errors.Join(err, f.write())
		}
	}
	return w.B, err
}

// sync makes every byte durable that any table so far lists.
func (t *treeFiles) sync() error {
	t.syncing.Lock()
	defer t.syncing.Unlock()
	t.writing.Lock()
	files, tails, newNames := slices.Concat(t.dropped, t.files()), t.tails, t.newNames
	t.newNames = false
	t.syncDue.Store(false)
	t.writing.Unlock()
	for _, f := range files {
		if written := f.written.Load(); f.synced < written {
			if err := f.SyncData(); err != nil {
				return err
			}
			f.synced = written
		}
		if f.pinned && !slices.Contains(tails[:], f) {
			f.pinned = false
			f.unpin()
		}
	}
	if newNames {
		return SyncDir(t.fsys, t.dir)
	}
	return nil
}

// sizes returns the bytes in use, and those in dropped files.
func (t *treeFiles) sizes() (live, dropped int64) {
	t.writing.Lock()
	defer t.writing.Unlock()
	return totalSize(t.files()), totalSize(t.dropped)
}

// unlink removes the files that were dropped up to a durable generation. The caller holds syncing.
func (t *treeFiles) unlink(durable uint64) (err error) {
	t.writing.Lock()
	n := sort.Search(len(t.dropped), func(i int) bool { return t.dropped[i].droppedAt > durable })
	files := t.dropped[:n]
	t.dropped = t.dropped[n:]
	t.writing.Unlock()
	for _, f := range files {
		err = errors.Join(err, f.Close(), t.fsys.Remove(t.path(f.number)))
	}
	return err
}

// verify checks on disk the bytes that a table lists for a file.
func (t *treeFiles) verify(fsys FS, listed *treeFile) error {
	path := t.path(listed.number)
	if err := readBackFile(fsys, path); err != nil {
		return unreadable(err)
	}
	file, err := fsys.Open(path)
	if err != nil {
		return unreadable(err)
	}
	sum := crc32.New(castagnoli)
	if _, err = io.CopyN(sum, file, int64(listed.size)); errors.Is(err, io.EOF) || err == nil && sum.Sum32() != listed.crc {
		err = fmt.Errorf("%w: %s fails its checksum", ErrDamaged, path)
	} else if badSector(err) {
		err = unreadable(err)
	}
	return errors.Join(err, file.Close())
}

func (t *treeFiles) close() (err error) {
	for _, f := range slices.Concat(t.dropped, t.files()) {
		err = errors.Join(err, f.Close())
	}
	return err
}

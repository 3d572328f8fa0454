package storage

import (
	"container/list"
	"io/fs"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

// storeFiles are the descriptors for a store's lock, directories and manifest, and for the files that it is writing.
const storeFiles = 16

// sharedFiles serves all stores with PebbleOptions.ShareDescriptors.
var sharedFiles = &filePool{limit: fdlimit.Process.Tables}

// filePool lets stores use more sstables and tree files than the process has descriptors. It closes
// the least recently used file, and opens it again on demand. Pebble's own cache cannot bound them,
// because a merge or a scan keeps a table of every unmerged flush open.
type filePool struct {
	mu    sync.Mutex
	limit func() int
	open  list.List // of *pooledFile, least recently used first; only pinned files exceed the limit
	meter readMeter
}

// pooledFile is a file whose name stays valid until Close.
type pooledFile struct {
	pool    *filePool
	reopen  func() (vfs.File, error)
	opening sync.Mutex // taken before pool.mu
	offset  int64      // of the next Read

	// pool.mu guards these.
	file   vfs.File      // nil while it has no descriptor
	place  *list.Element // likewise
	pins   int
	closed bool
}

// openFile opens a file for reading.
func (p *filePool) openFile(fsys FS, name string, o ...vfs.OpenOption) (*pooledFile, error) {
	file, err := fsys.Open(name, o...)
	if err != nil {
		return nil, err
	}
	f := p.adopt(file, fsys, name, o...)
	f.unpin()
	return f, nil
}

// adopt takes over an open file, which starts out pinned. A writer unpins it only after its last
// sync, because another descriptor might not report a failed writeback [D6].
func (p *filePool) adopt(file vfs.File, fsys FS, name string, o ...vfs.OpenOption) *pooledFile {
	f := &pooledFile{pool: p, pins: 1, reopen: func() (vfs.File, error) { return fsys.Open(name, o...) }}
	p.insert(f, file)
	return f
}

// insert gives a pinned file its descriptor, and closes those beyond the limit.
func (p *filePool) insert(f *pooledFile, file vfs.File) {
	var surplus []vfs.File
	p.mu.Lock()
	limit := p.limit()
	f.file, f.place = file, p.open.PushBack(f)
	for next := p.open.Front(); next != nil && p.open.Len() > limit; {
		oldest := next.Value.(*pooledFile)
		next = next.Next()
		if oldest.pins == 0 {
			surplus = append(surplus, oldest.detach())
		}
	}
	p.mu.Unlock()
	for _, file := range surplus {
		_ = file.Close() // it has no unsynced bytes
	}
}

// full reports whether a further file would cost another its descriptor.
func (p *filePool) full() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.open.Len() >= p.limit()
}

// detach takes the descriptor away and returns it, or nil. The caller holds pool.mu.
func (f *pooledFile) detach() (file vfs.File) {
	if f.file != nil {
		f.pool.open.Remove(f.place)
	}
	file, f.file, f.place = f.file, nil, nil
	return file
}

// pin returns a descriptor that the pool leaves open until unpin, which must follow an error too.
func (f *pooledFile) pin() (vfs.File, error) {
	f.opening.Lock()
	defer f.opening.Unlock()
	f.pool.mu.Lock()
	f.pins++
	file, closed := f.file, f.closed
	if file != nil {
		f.pool.open.MoveToBack(f.place)
	}
	f.pool.mu.Unlock()
	switch {
	case closed:
		return nil, fs.ErrClosed
	case file != nil:
		return file, nil
	}
	file, err := f.reopen()
	if err != nil {
		return nil, unreadable(err)
	}
	f.pool.insert(f, file)
	return file, nil
}

func (f *pooledFile) unpin() {
	f.pool.mu.Lock()
	defer f.pool.mu.Unlock()
	f.pins--
}

func withDescriptor[T any](f *pooledFile, call func(vfs.File) (T, error)) (result T, err error) {
	file, err := f.pin()
	defer f.unpin()
	if err != nil {
		return result, err
	}
	return call(file)
}

func (f *pooledFile) do(call func(vfs.File) error) error {
	_, err := withDescriptor(f, func(file vfs.File) (struct{}, error) { return struct{}{}, call(file) })
	return err
}

// Close implements vfs.File.
func (f *pooledFile) Close() error {
	f.opening.Lock()
	defer f.opening.Unlock()
	f.pool.mu.Lock()
	file := f.detach()
	f.closed = true
	f.pool.mu.Unlock()
	if file == nil {
		return nil
	}
	return file.Close()
}

// Fd implements vfs.File. No descriptor lasts beyond a call.
func (*pooledFile) Fd() uintptr { return vfs.InvalidFd }

// Read implements vfs.File.
func (f *pooledFile) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.offset)
	f.offset += int64(n)
	return n, err
}

// ReadAt implements vfs.File.
func (f *pooledFile) ReadAt(p []byte, offset int64) (int, error) {
	defer f.pool.meter.observe(time.Now())
	n, err := withDescriptor(f, func(file vfs.File) (int, error) { return file.ReadAt(p, offset) })
	if badSector(err) {
		err = unreadable(err)
	}
	return n, err
}

// Write implements vfs.File.
func (f *pooledFile) Write(p []byte) (int, error) {
	return withDescriptor(f, func(file vfs.File) (int, error) { return file.Write(p) })
}

// WriteAt implements vfs.File.
func (f *pooledFile) WriteAt(p []byte, offset int64) (int, error) {
	return withDescriptor(f, func(file vfs.File) (int, error) { return file.WriteAt(p, offset) })
}

// Stat implements vfs.File.
func (f *pooledFile) Stat() (vfs.FileInfo, error) { return withDescriptor(f, vfs.File.Stat) }

// Sync implements vfs.File.
func (f *pooledFile) Sync() error { return f.do(vfs.File.Sync) }

// SyncData implements vfs.File.
func (f *pooledFile) SyncData() error { return f.do(vfs.File.SyncData) }

// SyncTo implements vfs.File.
func (f *pooledFile) SyncTo(length int64) (full bool, err error) {
	return withDescriptor(f, func(file vfs.File) (bool, error) { return file.SyncTo(length) })
}

// Preallocate implements vfs.File.
func (f *pooledFile) Preallocate(offset, length int64) error {
	return f.do(func(file vfs.File) error { return file.Preallocate(offset, length) })
}

// Prefetch implements vfs.File.
func (f *pooledFile) Prefetch(offset, length int64) error {
	return f.do(func(file vfs.File) error { return file.Prefetch(offset, length) })
}

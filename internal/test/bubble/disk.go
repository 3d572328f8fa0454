package bubble

import (
	"errors"
	"runtime"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// Disk is a storage.CrashFS for node.Options.FS that can lose power in the middle of a sync.
// It holds the WAL and the stores. A node keeps its other files in its real directory.
type Disk struct {
	*storage.CrashFS

	mu        sync.Mutex
	countdown int // syncs until interrupt is called; 0 if it is not
	interrupt func()
}

// NewDisk returns a disk with a durable copy of a real directory. random is as for storage.NewCrashFS.
func NewDisk(dir string, random func(n int) int) (*Disk, error) {
	d := &Disk{CrashFS: storage.NewCrashFS(random)}
	_, err := vfs.Clone(vfs.Default, d.CrashFS, dir, dir)
	return d.Lose(storage.LossNone), err
}

// Lose returns the disk as a power loss at this moment leaves it. The receiver goes on working.
func (d *Disk) Lose(loss storage.Loss) *Disk { return &Disk{CrashFS: d.CrashFS.Lose(loss)} }

// DuringSync calls do when the n-th following sync has begun, and has made nothing durable yet.
// The other goroutines run first, so a node that does not wait for that sync has acted by then.
func (d *Disk) DuringSync(n int, do func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.countdown, d.interrupt = n, do
}

// yields is how often an interrupted sync makes way. It cannot sleep, because the WAL holds a mutex.
const yields = 1000

func (d *Disk) beginSync() {
	d.mu.Lock()
	due, interrupt := d.countdown == 1, d.interrupt
	d.countdown = max(d.countdown-1, 0)
	d.mu.Unlock()
	if due {
		for range yields {
			runtime.Gosched()
		}
		interrupt()
	}
}

// GetDiskUsage implements vfs.FS. It reports no size, so a node keeps no reserve.
func (*Disk) GetDiskUsage(string) (vfs.DiskUsage, error) { return vfs.DiskUsage{}, nil }

// Rename implements vfs.FS. A CrashFS cannot rename into another directory, so that is a copy and
// then a removal. After a power loss the old name is whole or gone, but the new one may be incomplete.
func (d *Disk) Rename(from, to string) error {
	if err := d.CrashFS.Rename(from, to); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	if _, err := vfs.Clone(d.CrashFS, d.CrashFS, from, to); err != nil {
		return err
	}
	return d.RemoveAll(from)
}

// Create implements vfs.FS.
func (d *Disk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return d.observe(d.CrashFS.Create(name, category))
}

// OpenReadWrite implements vfs.FS.
func (d *Disk) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return d.observe(d.CrashFS.OpenReadWrite(name, category, options...))
}

// ReuseForWrite implements vfs.FS.
func (d *Disk) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return d.observe(d.CrashFS.ReuseForWrite(from, to, category))
}

// OpenDir implements vfs.FS.
func (d *Disk) OpenDir(name string) (vfs.File, error) { return d.observe(d.CrashFS.OpenDir(name)) }

func (d *Disk) observe(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return observedFile{f, d}, nil
}

// observedFile tells its disk of each sync.
type observedFile struct {
	vfs.File
	disk *Disk
}

func (f observedFile) Sync() error {
	f.disk.beginSync()
	return f.File.Sync()
}

func (f observedFile) SyncData() error { return f.Sync() }

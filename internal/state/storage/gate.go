package storage

import (
	"bufio"
	"cmp"
	"errors"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// gate is the file system that Pebble writes through. Its first failed write
// or sync is the store's error, and after the store's error nothing more
// reaches the disk: Pebble tries failed work again, and one that returns from
// its logger's Fatalf spoils its own manifest (PROTOCOL D6: no retry).
type gate struct {
	vfs.FS
	r *PebbleRows
}

type gateFile struct {
	vfs.File
	g gate
}

// gateDir is a folder. Pebble panics where the sync of one fails, so it is not
// told; whoever uses the store is.
type gateDir struct{ vfs.File }

// Sync implements vfs.File.
func (d gateDir) Sync() error {
	_ = d.File.Sync()
	return nil
}

// do runs one change of the disk.
func (g gate) do(change func() error) error {
	if err := g.r.Err(); err != nil {
		return err
	}
	err := change()
	if err != nil {
		g.r.fail(err)
	}
	return err
}

func (g gate) file(open func() (vfs.File, error)) (f vfs.File, err error) {
	err = g.do(func() error {
		f, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}
	return gateFile{f, g}, nil
}

// orderMarker syncs the directory before one of Pebble's markers is created or removed. A new
// marker must not be durable before the file that it names. Nor may the old one's removal
// be durable before the new one: a store without a marker would open as an empty one.
func (g gate) orderMarker(name string) error {
	if !strings.HasPrefix(g.PathBase(name), "marker.") {
		return nil
	}
	return g.do(func() error { return SyncDir(g.FS, g.PathDir(name)) })
}

// Create implements vfs.FS.
func (g gate) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := g.create(name, c)
	if isManifestOrMarker(g.PathBase(name)) {
		return manifestFile{f}, nil
	}
	return f, err
}

func (g gate) create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := g.orderMarker(name); err != nil {
		return nil, err
	}
	table := strings.HasSuffix(name, ".sst")
	if table { // it may make tree roots durable
		g.r.check(g.r.trees.sync())
	}
	f, err := g.file(func() (vfs.File, error) { return g.FS.Create(name, c) })
	if err == nil && table {
		f = bufferedFile{f, bufio.NewWriterSize(f, tableWriteSize)}
	}
	if err == nil && c == "pebble-compaction" {
		f = &compactionFile{File: f, r: g.r}
	}
	return f, err
}

const tableWriteSize = 128 << 10

// bufferedFile joins the writes of a table. Pebble makes a system call for each block of 4 KiB.
type bufferedFile struct {
	vfs.File
	buffer *bufio.Writer
}

// Write implements vfs.File.
func (f bufferedFile) Write(p []byte) (int, error) { return f.buffer.Write(p) }

// Sync implements vfs.File.
func (f bufferedFile) Sync() error { return errors.Join(f.buffer.Flush(), f.File.Sync()) }

// SyncData implements vfs.File.
func (f bufferedFile) SyncData() error { return errors.Join(f.buffer.Flush(), f.File.SyncData()) }

// SyncTo implements vfs.File.
func (f bufferedFile) SyncTo(length int64) (full bool, err error) {
	if err := f.buffer.Flush(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

// Close implements vfs.File.
func (f bufferedFile) Close() error { return errors.Join(f.buffer.Flush(), f.File.Close()) }

// Open implements vfs.FS.
func (g gate) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	if !strings.HasSuffix(name, ".sst") {
		return g.FS.Open(name, o...)
	}
	f, err := g.r.trees.pool.openFile(g.FS, name, o...)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// OpenReadWrite implements vfs.FS.
func (g gate) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return g.file(func() (vfs.File, error) { return g.FS.OpenReadWrite(name, c, o...) })
}

// ReuseForWrite implements vfs.FS.
func (g gate) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return g.file(func() (vfs.File, error) { return g.FS.ReuseForWrite(oldname, newname, c) })
}

// OpenDir implements vfs.FS.
func (g gate) OpenDir(name string) (vfs.File, error) {
	f, err := g.file(func() (vfs.File, error) { return g.FS.OpenDir(name) })
	return gateDir{f}, err
}

// Rename implements vfs.FS.
func (g gate) Rename(oldname, newname string) error {
	return g.do(func() error { return g.FS.Rename(oldname, newname) })
}

// Link implements vfs.FS. Pebble links only the tables that it ingests, and then removes
// their old names. A rename does both, also on file systems without hard links.
func (g gate) Link(oldname, newname string) error { return g.Rename(oldname, newname) }

// MkdirAll implements vfs.FS.
func (g gate) MkdirAll(dir string, perm os.FileMode) error {
	return g.do(func() error { return g.FS.MkdirAll(dir, perm) })
}

// Remove implements vfs.FS. That it fails is no error of the store's: Pebble
// removes what it no longer needs, and looks for files that are not there.
func (g gate) Remove(name string) error {
	if err := cmp.Or(g.r.Err(), g.orderMarker(name)); err != nil {
		return err
	}
	return g.FS.Remove(name)
}

// Unwrap implements vfs.FS.
func (g gate) Unwrap() vfs.FS { return g.FS }

// Write implements vfs.File.
func (f gateFile) Write(p []byte) (n int, err error) {
	err = f.g.do(func() error {
		n, err = f.File.Write(p)
		return err
	})
	return n, err
}

// WriteAt implements vfs.File.
func (f gateFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.g.do(func() error {
		n, err = f.File.WriteAt(p, off)
		return err
	})
	return n, err
}

// Sync implements vfs.File.
func (f gateFile) Sync() error { return f.g.do(f.File.Sync) }

// SyncData implements vfs.File.
func (f gateFile) SyncData() error { return f.g.do(f.File.SyncData) }

// SyncTo implements vfs.File.
func (f gateFile) SyncTo(length int64) (full bool, err error) {
	err = f.g.do(func() error {
		full, err = f.File.SyncTo(length)
		return err
	})
	return full, err
}

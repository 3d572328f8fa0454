package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS is a namespace of files: the real disk or a CrashFS.
type FS = vfs.FS

// Disk is the operating system's file system.
func Disk() FS { return osFS{vfs.Default} }

// osFS is Pebble's file system, with a Lock of its own on Unix.
type osFS struct{ vfs.FS }

func (d osFS) Unwrap() vfs.FS { return d.FS }

// lockName is the file in a data folder that its owner holds locked.
const lockName = "LOCK"

// lockPatience is how long a process that was killed may take to end: the system
// takes its memory back before its locks.
const lockPatience = time.Second

// LockDir makes dir if it is missing and locks it exclusively until the
// Closer is closed or the process ends. The error names the folder when
// another process, or this one, still holds it after a second.
func LockDir(fsys FS, dir string) (io.Closer, error) {
	if err := makeDir(fsys, dir); err != nil {
		return nil, err
	}
	lock, err := fsys.Lock(fsys.PathJoin(dir, lockName))
	for began := time.Now(); lockHeld(err) && time.Since(began) < lockPatience; {
		time.Sleep(lockPatience / 40)
		lock, err = fsys.Lock(fsys.PathJoin(dir, lockName))
	}
	if lockHeld(err) {
		return nil, fmt.Errorf("storage: data directory %s is in use by another process: %w", dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("storage: cannot lock data directory %s: %w", dir, err)
	}
	return lock, nil
}

// LockUsedDir is LockDir for a directory that must not change. One without a lock file has no owner, and gets none.
func LockUsedDir(fsys FS, dir string) (io.Closer, error) {
	if _, err := fsys.Stat(fsys.PathJoin(dir, lockName)); errors.Is(err, fs.ErrNotExist) {
		return io.NopCloser(nil), nil
	}
	return LockDir(fsys, dir)
}

// lockHeld tells a lock that has an owner from one that cannot be created at all.
func lockHeld(err error) bool {
	var errno syscall.Errno
	if !errors.As(err, &errno) {
		return err != nil // this process holds it
	}
	var opening *fs.PathError
	return errno == syscall.EAGAIN || errno == syscall.EACCES && !errors.As(err, &opening)
}

// makeDir makes dir and its parents and syncs every folder that got a new
// entry: a file synced in a folder whose own entry is lost, is lost.
func makeDir(fsys FS, dir string) error {
	if _, err := fsys.Stat(dir); err == nil {
		return nil
	} else if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("storage: %w", err)
	}
	parent := fsys.PathDir(dir)
	if parent != dir {
		if err := makeDir(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("storage: %w", err)
	}
	return SyncDir(fsys, parent)
}

// SyncDir makes the names in a folder durable: what was created, renamed and
// removed there.
func SyncDir(fsys FS, dir string) error {
	f, err := fsys.OpenDir(dir)
	if err != nil {
		return fmt.Errorf("storage: %w", err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("storage: syncing directory %s: %w", dir, err)
	}
	return nil
}

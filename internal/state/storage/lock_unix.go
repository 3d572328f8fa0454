//go:build unix

package storage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"

	"github.com/tagma-db/tagma/internal/base/asowner"
)

// lockedNames has the files that this process has locked. A POSIX lock excludes only other
// processes, and closing a second descriptor of its file would release it.
var lockedNames sync.Map

// Lock takes the same lock as Pebble's does. That one truncates the file and follows a symbolic
// link, through which whoever can write in a directory could empty any file of ours.
func (osFS) Lock(name string) (_ io.Closer, err error) {
	if _, held := lockedNames.LoadOrStore(name, true); held {
		return nil, errors.New("lock held by current process")
	}
	defer func() {
		if err != nil {
			lockedNames.Delete(name)
		}
	}()
	f, err := asowner.OpenFile(name, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o666)
	if errors.Is(err, syscall.ELOOP) {
		return nil, fmt.Errorf("the lock is a symbolic link, so delete it: %w", err)
	} else if err != nil {
		return nil, err
	}
	if err := syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK}); err != nil {
		_ = f.Close() // nothing was written
		return nil, err
	}
	return fileLock{f}, nil
}

type fileLock struct{ file *os.File }

func (l fileLock) Close() error {
	err := l.file.Close()
	if !errors.Is(err, os.ErrClosed) {
		lockedNames.Delete(l.file.Name())
	}
	return err
}

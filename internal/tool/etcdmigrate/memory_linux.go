package etcdmigrate

import (
	"os"

	"golang.org/x/sys/unix"
)

func memoryFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("tagma", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "memory"), nil
}

// dropPages takes the pages of a read-only file mapping out of the resident memory. A failure only leaves them there.
func dropPages(mapping uintptr, bytes int64) {
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, mapping, uintptr(bytes), unix.MADV_DONTNEED)
}

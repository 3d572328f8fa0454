//go:build unix

package auditlog

import (
	"io/fs"
	"os"
	"syscall"
)

// tryLock reports false only if another writer holds the lock. Some file systems have none.
func tryLock(f *os.File) bool {
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != syscall.EWOULDBLOCK
}

func isDeleted(info fs.FileInfo) bool { return info.Sys().(*syscall.Stat_t).Nlink == 0 }

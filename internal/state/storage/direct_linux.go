package storage

import "golang.org/x/sys/unix"

// direct has writes of a file go past the page cache or not, and reports whether that is
// news to the file system. Past it they cost less.
func direct(fd uintptr, on bool) (changed bool) {
	flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
	if err != nil || on == (flags&unix.O_DIRECT != 0) {
		return false
	}
	_, err = unix.FcntlInt(fd, unix.F_SETFL, flags^unix.O_DIRECT)
	return err == nil
}

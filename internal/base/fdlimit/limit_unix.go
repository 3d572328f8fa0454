//go:build unix

package fdlimit

import "syscall"

// systemLimit returns the soft limit, which Go's runtime has raised to the hard one.
func systemLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return unlimited
	}
	return int(min(limit.Cur, unlimited))
}

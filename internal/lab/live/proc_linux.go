package live

import (
	"syscall"
	"time"
)

// threadTime is the CPU time of the calling thread so far.
func threadTime() time.Duration {
	var use syscall.Rusage
	if err := syscall.Getrusage(rusageThread, &use); err != nil {
		panic(err) // only a wrong argument fails
	}
	return time.Duration(use.Utime.Nano() + use.Stime.Nano())
}

const rusageThread = 1 // RUSAGE_THREAD, which package syscall does not name

package live

import (
	"syscall"
	"time"
)

// Signals to a process: the end, and a request to end.
func kill(pid int) error { return syscall.Kill(pid, syscall.SIGKILL) }
func stop(pid int) error { return syscall.Kill(pid, syscall.SIGTERM) }

// threadTime is the CPU time of the calling thread so far.
func threadTime() time.Duration {
	var use syscall.Rusage
	if err := syscall.Getrusage(rusageThread, &use); err != nil {
		panic(err) // only a wrong argument fails
	}
	return time.Duration(use.Utime.Nano() + use.Stime.Nano())
}

const rusageThread = 1 // RUSAGE_THREAD, which package syscall does not name

package main

import (
	"os/exec"
	"syscall"
	"time"
)

// ownGroup keeps a terminal's Ctrl-C from a node and lets it die with us.
func ownGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// Signals to a process: the end, a request to end, a standstill and its end.
func kill(pid int) error  { return syscall.Kill(pid, syscall.SIGKILL) }
func stop(pid int) error  { return syscall.Kill(pid, syscall.SIGTERM) }
func pause(pid int) error { return syscall.Kill(pid, syscall.SIGSTOP) }
func goOn(pid int) error  { return syscall.Kill(pid, syscall.SIGCONT) }

// threadTime is the CPU time of the calling thread so far.
func threadTime() time.Duration {
	var use syscall.Rusage
	if err := syscall.Getrusage(rusageThread, &use); err != nil {
		panic(err) // only a wrong argument fails
	}
	return time.Duration(use.Utime.Nano() + use.Stime.Nano())
}

const rusageThread = 1 // RUSAGE_THREAD, which package syscall does not name

// freeBytes is the available space of the file system that holds path.
func freeBytes(path string) (int64, error) {
	var fs syscall.Statfs_t
	err := syscall.Statfs(path, &fs)
	return int64(fs.Bavail) * int64(fs.Bsize), err
}

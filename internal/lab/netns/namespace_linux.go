package netns

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

const threadNamespace = "/proc/thread-self/ns/net"

func newNamespace() (*namespace, error) {
	ns := &namespace{}
	err := visit(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, func() (err error) {
		ns.file, err = os.Open(threadNamespace)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("making a network namespace: %w; a container needs CAP_SYS_ADMIN and CAP_NET_ADMIN for that", err)
	}
	return ns, nil
}

// do calls f in the namespace. Sockets and processes that f makes stay there, but
// goroutines that it starts run outside.
func (ns *namespace) do(f func() error) error {
	return visit(func() error { return enter(ns.file) }, f)
}

// enter moves the calling thread. It fails if the file is closed, also concurrently.
func enter(file *os.File) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	if closed := raw.Control(func(fd uintptr) { err = unix.Setns(int(fd), unix.CLONE_NEWNET) }); closed != nil {
		return closed
	}
	return os.NewSyscallError("setns", err)
}

// visit calls f on a thread that leave has moved to another namespace. The thread returns
// instead of ending, because its end would kill the processes that it started.
func visit(leave, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := os.Open(threadNamespace)
	if err != nil {
		return err
	}
	defer func() { _ = home.Close() }()
	if err := leave(); err != nil {
		return err
	}
	defer func() {
		if err := enter(home); err != nil {
			panic(err) // any goroutine could run on this thread next
		}
	}()
	return f()
}

func dieWithParent(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}

package inject

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// Own keeps a terminal's Ctrl-C from a child process, and ends it with this one.
func Own(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// Isolate is [Own] for a command that runs in user and mount namespaces of its own. It can then
// mount a [Disk] without root, and no mount outlives it.
func Isolate(cmd *exec.Cmd) {
	Own(cmd)
	cmd.SysProcAttr.Cloneflags, cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWUSER, syscall.CLONE_NEWNS
	cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
	cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
}

// WithFileLimit lowers the limit on open files of a child process while do runs.
func WithFileLimit(pid int, limit uint64, do func() error) error {
	var old unix.Rlimit
	if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &old); err != nil {
		return err
	}
	if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: limit, Max: old.Max}, nil); err != nil {
		return err
	}
	return errors.Join(do(), unix.Prlimit(pid, unix.RLIMIT_NOFILE, &old, nil))
}

var signalPause, signalResume os.Signal = syscall.SIGSTOP, syscall.SIGCONT

func (d *Disk) mount() error {
	return syscall.Mount("tmpfs", d.dir, "tmpfs", 0, fmt.Sprint("size=", d.bytes))
}

func (d *Disk) resize(bytes int64) error {
	return syscall.Mount("", d.dir, "", syscall.MS_REMOUNT, fmt.Sprint("size=", bytes))
}

func (d *Disk) usedBytes() (int64, error) {
	var s syscall.Statfs_t
	err := syscall.Statfs(d.dir, &s)
	return int64(s.Blocks-s.Bfree) * int64(s.Bsize), err
}

func (d *Disk) detach() error { return syscall.Unmount(d.dir, syscall.MNT_DETACH) }

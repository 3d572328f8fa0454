package mix

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

var signalPause, signalResume os.Signal = syscall.SIGSTOP, syscall.SIGCONT

// childAttributes keep a terminal's Ctrl-C from a child process, and end it with this one.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// Isolate has a command run in user and mount namespaces of its own. It can then mount the file
// system for [FullDisk] without root, and no mount outlives it.
func Isolate(cmd *exec.Cmd) {
	cmd.SysProcAttr = childAttributes()
	cmd.SysProcAttr.Cloneflags, cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWUSER, syscall.CLONE_NEWNS
	cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
	cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
}

// disk is a tmpfs that all nodes share. It fills by shrinking.
type disk struct{ dir string }

const (
	roomyDisk = "size=8g"
	fullBytes = 100 << 20 // free: nodes refuse writes below 128 MiB, and release their reserve below 64 MiB
)

func mountDisk(dir string) (*disk, error) {
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, roomyDisk); err != nil {
		return nil, fmt.Errorf("mounting a tmpfs: %w; add --without %s", err, FullDisk)
	}
	return &disk{dir}, nil
}

func (d *disk) fill() error {
	var s syscall.Statfs_t
	if err := syscall.Statfs(d.dir, &s); err != nil {
		return err
	}
	return syscall.Mount("", d.dir, "", syscall.MS_REMOUNT, fmt.Sprint("size=", (s.Blocks-s.Bfree)*uint64(s.Bsize)+fullBytes))
}

func (d *disk) enlarge() error { return syscall.Mount("", d.dir, "", syscall.MS_REMOUNT, roomyDisk) }

// unmount leaves a copy of the files in the disk's place.
func (d *disk) unmount() error {
	kept := d.dir + "-kept"
	return cmp.Or(copyDir(kept, d.dir), syscall.Unmount(d.dir, syscall.MNT_DETACH), syscall.Rename(kept, d.dir))
}

// lock waits for an exclusive lock, which lasts until the file is closed.
func lock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX) }

//go:build !linux

package inject

import (
	"errors"
	"os"
	"os/exec"
)

var errLinux = errors.New("tagma-live needs Linux")

var signalPause, signalResume os.Signal

// Own does nothing on this system.
func Own(*exec.Cmd) {}

// Isolate makes the command fail, because only Linux has namespaces.
func Isolate(cmd *exec.Cmd) { cmd.Err = errLinux }

// WithFileLimit fails, because only Linux can change the limits of another process.
func WithFileLimit(int, uint64, func() error) error { return errLinux }

func (*Disk) mount() error              { return errLinux }
func (*Disk) resize(int64) error        { return errLinux }
func (*Disk) usedBytes() (int64, error) { return 0, errLinux }
func (*Disk) detach() error             { return errLinux }

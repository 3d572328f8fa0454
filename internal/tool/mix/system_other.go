//go:build !linux

package mix

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
)

var errLinux = errors.New("tagma-live needs Linux")

var signalPause, signalResume os.Signal

func childAttributes() *syscall.SysProcAttr { return nil }

// Isolate makes the command fail, because only Linux has namespaces.
func Isolate(cmd *exec.Cmd) { cmd.Err = errLinux }

type disk struct{}

func mountDisk(string) (*disk, error) { return nil, errLinux }
func (*disk) fill() error             { return errLinux }
func (*disk) enlarge() error          { return errLinux }
func (*disk) unmount() error          { return errLinux }

func lock(*os.File) error { return nil } // campaigns run only on Linux

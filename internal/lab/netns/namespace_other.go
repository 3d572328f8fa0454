//go:build !linux

package netns

import (
	"errors"
	"os"
	"os/exec"
)

var errLinux = errors.New("separate hosts need Linux")

func newNamespace() (*namespace, error)  { return nil, errLinux }
func (*namespace) do(func() error) error { return errLinux }
func openTUN(string) (*os.File, error)   { return nil, errLinux }
func dieWithParent(*exec.Cmd)            {}

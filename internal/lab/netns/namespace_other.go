//go:build !linux

package netns

import (
	"errors"
	"os/exec"
)

var errLinux = errors.New("separate hosts need Linux")

func newNamespace() (*namespace, error)  { return nil, errLinux }
func (*namespace) do(func() error) error { return errLinux }
func dieWithParent(*exec.Cmd)            {}

//go:build !linux

package live

import "os/exec"

type cpuSplit struct{}

func splitCPUs() (*cpuSplit, error)          { return nil, errLinux }
func (*cpuSplit) startApart(*exec.Cmd) error { return errLinux }
func (*cpuSplit) String() string             { return "" }

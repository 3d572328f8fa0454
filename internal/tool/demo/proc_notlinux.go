//go:build unix && !linux

package demo

import "syscall"

func stopWithParent(*syscall.SysProcAttr) {}

//go:build !linux

package testcluster

import "os/exec"

// startChild starts a process. Only on Linux does it end with a test that runs no cleanup.
func startChild(cmd *exec.Cmd) error { return cmd.Start() }

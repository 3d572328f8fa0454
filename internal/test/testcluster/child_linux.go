package testcluster

import (
	"os/exec"
	"syscall"
)

// startChild starts a process that ends with this one. A test that times out or is killed runs no
// cleanup, and its nodes would otherwise keep their ports and go on using the CPU.
func startChild(cmd *exec.Cmd) error {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	return cmd.Start()
}

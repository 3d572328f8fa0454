//go:build !linux

package main

import (
	"errors"
	"os/exec"
	"time"
)

func startGroup(cmd *exec.Cmd) error { return cmd.Start() }

func killGroup(cmd *exec.Cmd) {
	_ = cmd.Process.Kill() // it has usually ended
}

func usage(*exec.Cmd) (cpu time.Duration, resident int64) { return 0, 0 }

func checkSandbox(string) error { return errors.New("their sandbox needs Linux") }

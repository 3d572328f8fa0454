//go:build !linux

package main

import (
	"errors"
	"os/exec"
	"time"
)

var errLinux = errors.New("tagma-live needs Linux")

func ownGroup(*exec.Cmd) {}
func kill(int) error     { return errLinux }
func stop(int) error     { return errLinux }
func pause(int) error    { return errLinux }
func goOn(int) error     { return errLinux }

func threadTime() time.Duration { return 0 }

func freeBytes(string) (int64, error) { return 0, errLinux }

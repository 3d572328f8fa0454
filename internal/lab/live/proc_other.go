//go:build !linux

package live

import (
	"errors"
	"time"
)

var errLinux = errors.New("tagma-live needs Linux")

func kill(int) error { return errLinux }
func stop(int) error { return errLinux }

func threadTime() time.Duration { return 0 }

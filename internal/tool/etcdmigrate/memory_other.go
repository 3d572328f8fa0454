//go:build !linux

package etcdmigrate

import (
	"errors"
	"os"
)

func memoryFile() (*os.File, error) { return nil, errors.ErrUnsupported }

func dropPages(uintptr, int64) {}

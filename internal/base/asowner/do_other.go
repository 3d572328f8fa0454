//go:build !linux

package asowner

import (
	"io/fs"
	"os"
)

// Do calls op with path.
func Do(_ Access, path string, op func(path string) error) error { return op(path) }

// Move calls op with both paths.
func Move(from, to string, op func(from, to string) error) error { return op(from, to) }

// Share calls op with both paths.
func Share(from, to string, op func(from, to string) error) error { return op(from, to) }

// Give does nothing.
func Give(_, _ string) error { return nil }

// Reserve does nothing.
func Reserve(string, fs.FileInfo) error { return nil }

// Exposes reports false.
func Exposes(string, fs.FileInfo) bool { return false }

func mkdirPrivate(path string) error { return os.Mkdir(path, 0o700) }

func forget(string) {}

// OpenFile is os.OpenFile.
func OpenFile(path string, flag int, mode fs.FileMode) (*os.File, error) {
	return os.OpenFile(path, flag, mode)
}

package scratch

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/state/storage"
)

func TestNoRoomForTheDirectoryIsAFullDisk(t *testing.T) {
	mkdirTemp = func(dir, _ string) (string, error) {
		return "", &os.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOSPC}
	}
	defer func() { mkdirTemp = asowner.MkdirTemp }()
	if err := With(filepath.Join(t.TempDir(), "backup"), nil); !errors.Is(err, storage.ErrFull) {
		t.Errorf("got %v", err)
	}
}

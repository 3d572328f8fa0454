package scratch

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/files"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func pathExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func TestOnlyAbandonedScratchIsRemoved(t *testing.T) {
	parent := t.TempDir()
	abandoned := filepath.Join(parent, files.ScratchPrefix+"killed")
	noError(t, os.MkdirAll(filepath.Join(abandoned, scratchWork), 0o700))
	noError(t, os.WriteFile(filepath.Join(abandoned, scratchLock), nil, 0o600))
	noError(t, With(filepath.Join(parent, "a"), func(running string) error {
		return With(filepath.Join(parent, "b"), func(string) error {
			if pathExists(abandoned) || !pathExists(running) {
				t.Errorf("the abandoned one exists: %t; the one in use exists: %t", pathExists(abandoned), pathExists(running))
			}
			return nil
		})
	}))
	if left, _ := os.ReadDir(parent); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

func TestLinkInAScratchDirectoryIsNotFollowed(t *testing.T) {
	parent := t.TempDir()
	planted, target := filepath.Join(parent, files.ScratchPrefix+"planted"), filepath.Join(parent, "target")
	noError(t, os.MkdirAll(filepath.Join(planted, scratchWork), 0o700))
	noError(t, os.WriteFile(target, []byte("kept"), 0o600))
	noError(t, os.Symlink(target, filepath.Join(planted, scratchLock)))
	noError(t, With(filepath.Join(parent, "a"), func(string) error { return nil }))
	if got, err := os.ReadFile(target); string(got) != "kept" {
		t.Errorf("the link's target has %q, %v", got, err)
	}
}

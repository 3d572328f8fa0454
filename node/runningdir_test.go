package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/base/asowner"
)

// A temporary file that runningDir lists can vanish before it is copied.
func TestRunningDirHidesOnlyTemporaryFiles(t *testing.T) {
	dir := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(dir, fileKey), nil, 0o600))
	temporary, err := asowner.CreateTemp(dir, "directory.")
	noError(t, err)
	noError(t, temporary.Close())
	entries, err := runningDir{os.DirFS(dir)}.ReadDir(".")
	if err != nil || len(entries) != 1 || entries[0].Name() != fileKey {
		t.Errorf("the directory lists %v, %v; want only %s", entries, err, fileKey)
	}
}

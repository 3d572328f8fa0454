package testcluster

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"
)

func TestWalkCodeLeavesOutTheManual(t *testing.T) {
	root := t.TempDir()
	check(t, os.CopyFS(root, fstest.MapFS{".git/HEAD": {}, "README.md": {}, "docs/start.md": {}, "go.mod": {}, "gateway/openapi.json": {}}))
	var seen []string
	check(t, WalkCode(root, func(path string, _ fs.DirEntry, err error) error {
		seen = append(seen, filepath.Base(path))
		return err
	}))
	if want := []string{"gateway", "openapi.json", "go.mod"}; !slices.Equal(seen, want) {
		t.Errorf("the walk saw %v, want %v", seen, want)
	}
}

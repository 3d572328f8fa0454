package demo

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

// demo --fresh deletes its cluster, and nothing that somebody has put beside it.
func TestFreshSparesWhatIsNotItsOwn(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	for _, name := range []string{"node-0", "node-2-1", "client", "operator", "backup"} {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := removeCluster(dir); err == nil {
		t.Fatal("a backup was deleted")
	}
	for _, name := range []string{"client", "backup"} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := removeCluster(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Fatal("the cluster is still there")
	}
}

func TestFreshLeavesAnEmptyVolume(t *testing.T) {
	dir := t.TempDir()
	g, err := founding.Plan("demo", true, []string{"127.0.0.1"})
	if err := errors.Join(err, os.Mkdir(filepath.Join(dir, files.LostAndFound), 0o700), founding.Create(dir, g)); err != nil {
		t.Fatal(err)
	}
	if err := removeCluster(dir); err != nil || !files.IsEmptyVolume(dir) {
		t.Errorf("demo --fresh does not leave an empty volume: %v", err)
	}
}

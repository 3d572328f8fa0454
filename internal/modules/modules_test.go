package modules

import (
	"io/fs"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestClients has etcd's clients use a gateway, and compares it with an etcd server.
func TestClients(t *testing.T) {
	// Go repeats an old result unless the test has looked at what changed since.
	filepath.WalkDir("../..", func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == ".git" {
			return fs.SkipDir
		}
		return nil // others may write and delete there meanwhile
	})
	cmd := exec.CommandContext(t.Context(), "go", "test", "-count=1", "-timeout=15m", "./...")
	cmd.Dir = "../../gateway/clients"
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

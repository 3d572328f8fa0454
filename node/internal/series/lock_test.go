//go:build unix

package series

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
)

func TestLockChangesNoOtherFile(t *testing.T) {
	f, other := newFixture(t, 1), filepath.Join(t.TempDir(), "other")
	f.Series = InDir(storage.Disk(), t.TempDir())
	must(f.backUp(f.Series))
	must(0, os.WriteFile(other, []byte("precious"), 0o600))
	for kind, link := range map[string]func(string, string) error{"symbolic": os.Symlink, "hard": os.Link} {
		must(0, os.Remove(f.Path("LOCK")))
		must(0, link(other, f.Path("LOCK")))
		_, err := prune(f.Series, Retention{Keep: 1})
		if left := string(must(os.ReadFile(other))); left != "precious" || (err != nil) != (kind == "symbolic") {
			t.Errorf("with a %s link, the prune gives %v and leaves %q", kind, err, left)
		}
	}
}

//go:build root

package health

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestRootExportsEvidenceForTheOwnerOfItsPlace(t *testing.T) {
	const user = 54321
	home := t.TempDir()
	if err := os.Chown(home, user, user); err != nil {
		t.Fatal(err)
	}
	paths, err := SaveEvidence(t.Context(), youngCluster{}, make([]Exhibit, 1), filepath.Join(home, "incident"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range append(paths, filepath.Join(home, "incident")) {
		var stat syscall.Stat_t
		if err := syscall.Stat(path, &stat); err != nil || stat.Uid != user {
			t.Errorf("%s belongs to user %d: %v", path, stat.Uid, err)
		}
	}
}

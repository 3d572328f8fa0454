package sim

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// TestDamageIsNoSync: a sync that was to fail when the replica ended does not hinder what
// happens to its disk.
func TestDamageIsNoSync(t *testing.T) {
	s := &source{seed: 1}
	for kind := 4; kind < 7; kind++ {
		fs := storage.NewCrashFS(s.of("disk").Choose)
		if err := fs.MkdirAll("log", 0o755); err != nil {
			t.Fatal(err)
		}
		f, err := fs.Create("log/1", vfs.WriteCategoryUnspecified)
		if err == nil {
			_, err = f.Write(make([]byte, 2*block))
		}
		if err != nil {
			t.Fatal(err)
		}
		fs.FailSync(1)
		if err := damage(s.of("decay", kind), fs, fs, kind); err != nil {
			t.Errorf("damage of kind %d: %v", kind, err)
		}
	}
}

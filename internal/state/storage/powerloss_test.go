package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// requireStore opens a layeredStore, and requires all its rows and tree nodes.
func requireStore(t *testing.T, fsys FS, dir string, rows map[string]string) {
	t.Helper()
	r, err := OpenPebble(fsys, dir, small)
	must(t, err)
	for key, want := range rows {
		if got, _ := r.Peek([]byte(key)); string(got) != want {
			t.Fatalf("row %q is %q, want %q", key, got, want)
		}
	}
	must(t, scrubAll(r))
	must(t, r.Close())
}

// The node renames the damaged store as soon as Salvage returns.
func TestSalvagedStoreSurvivesAPowerLoss(t *testing.T) {
	fsys, rows, _ := layeredStore(t)
	must(t, Salvage(fsys, rowsDir, "/salvaged", small))
	requireStore(t, fsys.Lose(LossAll), "/salvaged", rows)
}

// An operator copies a store with cp, which syncs nothing, and the node that starts on it then votes [D4].
func TestCopiedStoreIsDurableOnceItIsReadBack(t *testing.T) {
	fsys, rows, _ := layeredStore(t)
	must(t, fsys.MkdirAll("/copy", 0o700))
	must(t, SyncDir(fsys, "/"))
	for _, path := range filesWith(t, fsys, "") {
		f, err := fsys.Create("/copy/"+fsys.PathBase(path), vfs.WriteCategoryUnspecified)
		must(t, err)
		_, _, err = copyReadable(f, fsys, path)
		must(t, err)
		must(t, f.Close())
	}
	must(t, readBack(fsys, "/copy"))
	requireStore(t, fsys.Lose(LossAll), "/copy", rows)
}

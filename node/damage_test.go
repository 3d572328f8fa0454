package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/storage"
)

// A crash between any two steps of a salvage loses no row.
func TestInterruptedSalvageOfAStore(t *testing.T) {
	t.Parallel()
	for done := range 4 {
		var log capturedLog
		o := Options{FS: storage.Disk(), Dir: t.TempDir(), Log: log.logger(), Memory: 256 << 20}
		d, path := newDisk(o), func(name string) string { return filepath.Join(o.Dir, name) }
		s, err := d.openStore(0, 1, true)
		noError(t, err)
		s.rows.Set([]byte("\x01row"), []byte("value"))
		s.rows.Commit(1)
		noError(t, flushStores(d.stores()).err)
		d.closeStore(s, storage.ErrDamaged)
		for _, step := range []func() error{
			func() error { return storage.Salvage(o.FS, path(dirRows), path(dirSalvaged), storage.PebbleOptions{}) },
			func() error { return os.Rename(path(dirRows), path(dirDamaged)) },
			func() error { return os.Rename(path(dirSalvaged), path(dirRows)) },
		}[:done] {
			noError(t, step())
		}
		for _, group := range damagedGroups(o) {
			noError(t, d.salvage(group))
		}
		s, err = d.openStore(0, 1, true)
		noError(t, err)
		if value, _ := s.rows.Peek([]byte("\x01row")); string(value) != "value" || !engine.Damaged(s.rows) || len(damagedGroups(o)) > 0 {
			t.Errorf("after %d steps: the row is %q, and groups %v wait for a salvage", done, value, damagedGroups(o))
		}
		d.closeStore(s, nil)
	}
}

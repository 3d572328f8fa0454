package backup_test

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/backup"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// addStrayRow adds a row that no tree has to a closed store. The root and all checksums stay valid.
func addStrayRow(path string) {
	rows := must(storage.OpenPebble(storage.Disk(), path, workcopy.RowsMemory))
	batch := must(engine.Open(engine.Options{Store: rows})).Local()
	batch.Set(append([]byte{engine.SpaceRows}, "stray"...), []byte("value"))
	batch.Commit()
	must(rows.Flush())
	must(0, rows.Close())
}

func TestRowThatNoTreeHasIsRefused(t *testing.T) {
	s := newSite(t, 1, 100)
	requireRefusal := func(t *testing.T, err error) {
		t.Helper()
		if !errors.Is(err, engine.ErrMismatch) {
			t.Errorf("the result is %v", err)
		}
	}
	t.Run("in a download", func(t *testing.T) {
		parent := t.TempDir()
		spoil := sync.OnceFunc(func() { addStrayRow(must(filepath.Glob(filepath.Join(parent, "*", "*", datadir.RowsDir)))[0]) })
		_, err := backup.Options{Progress: func(p backup.Progress) {
			if p.Copied == 1 {
				spoil()
			}
		}}.Full(t.Context(), s.operator, filepath.Join(parent, "backup"))
		requireRefusal(t, err)
	})
	t.Run("in a full backup", func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "backup")
		must(backup.Options{}.Full(t.Context(), s.operator, dir))
		addStrayRow(filepath.Join(dir, datadir.RowsDir))
		_, err := workcopy.Inspect(backup.Open(t.Context(), nil, dir), t.TempDir())
		requireRefusal(t, err)
	})
	t.Run("in a used working directory", func(t *testing.T) {
		source, earlier, work := backup.Open(t.Context(), nil, s.target("series", false, false).backUp().Path), t.TempDir(), t.TempDir()
		must(source(earlier))
		must(0, os.Rename(filepath.Join(earlier, datadir.RowsDir), filepath.Join(work, datadir.RowsDir)))
		addStrayRow(filepath.Join(work, datadir.RowsDir))
		_, err := source(work)
		requireRefusal(t, err)
	})
}

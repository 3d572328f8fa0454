package node

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// After a power loss, a damaged store is still marked, or its salvaged copy has taken its place.
func TestStoreRepairSurvivesAPowerLoss(t *testing.T) {
	const group = 3
	fsys := storage.NewCrashFS(rand.New(rand.NewPCG(1, 2)).IntN)
	if err := errors.Join(fsys.MkdirAll("/node", 0o700), storage.SyncDir(fsys, "/")); err != nil {
		t.Fatal(err)
	}
	d := newDisk(Options{FS: fsys, Dir: "/node", Log: slog.New(slog.DiscardHandler), Memory: 256 << 20})
	has := func(after storage.FS, name string) bool {
		_, err := after.Stat(filepath.Join(datadir.GroupDir(d.dir, group), name))
		return err == nil
	}
	s, err := d.openStore(group, 1, true)
	if err != nil {
		t.Fatal(err)
	}
	if !has(fsys.Lose(storage.LossAll), dirRows) {
		t.Fatal("a new store is lost")
	}
	d.closeStore(s, storage.ErrDamaged)
	if !has(fsys.Lose(storage.LossAll), fileNeedsSalvage) {
		t.Fatal("the mark of a damaged store is lost")
	}
	if err := d.salvage(t.Context(), group); err != nil {
		t.Fatal(err)
	}
	for range 32 {
		if after := fsys.Lose(storage.LossTorn); !has(after, fileNeedsSalvage) && (!has(after, dirRows) || !has(after, dirDamaged)) {
			t.Fatal("the mark is gone, but the store is not replaced")
		}
	}
}

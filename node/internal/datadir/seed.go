package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/scratch"
)

// SeedsDir holds recovered states until the node opens the groups that start from them.
const SeedsDir = "seeds"

// RecoveryDir has a directory of working copies for each group that the node helps to rebuild.
const RecoveryDir = "recovery"

func seedDir(node string, group uint64, base message.Checkpoint) string {
	return filepath.Join(node, SeedsDir, fmt.Sprintf("%d-%x", group, base.Root[:8]))
}

// WriteSeed copies a group's first state into the directory of a node, which may be running.
func WriteSeed(node string, group uint64, base message.Checkpoint, rows string) error {
	dir := seedDir(node, group, base)
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	return cmp.Or(scratch.CreateDir(dir, func(work string) error { return CopyStore(work, rows) }), storage.SyncDir(storage.Disk(), node))
}

// PlaceSeed is WriteSeed for a closed and flushed store in the node's own directory, which it moves.
func PlaceSeed(node string, group uint64, base message.Checkpoint, rows string) error {
	dir, disk := seedDir(node, group, base), storage.Disk()
	if _, err := os.Stat(dir); err != nil {
		if err := cmp.Or(asowner.MkdirAll(filepath.Dir(dir), 0o700), asowner.Rename(rows, dir)); err != nil {
			return err
		}
	}
	return cmp.Or(storage.SyncDir(disk, dir), storage.SyncDir(disk, filepath.Dir(dir)), storage.SyncDir(disk, node))
}

// CopyDir copies a folder's files; one that is missing is an empty one.
func CopyDir(to, from string) error {
	err := asowner.CopyFS(to, asowner.DirFS(from))
	if _, missing := os.Stat(from); errors.Is(missing, fs.ErrNotExist) {
		return nil
	}
	return err
}

// CopyStore copies a closed store durably.
func CopyStore(to, from string) error {
	if err := CopyDir(to, from); err != nil {
		return err
	}
	store, err := storage.OpenPebble(storage.Disk(), to, storage.PebbleOptions{}) // which syncs every file
	if err != nil {
		return fmt.Errorf("the copy of the state in %s: %w", to, err)
	}
	return store.Close()
}

// AdoptSeed makes a seed, if there is one, the closed store of its group. A store that
// already has a state stays.
func AdoptSeed(node string, group uint64, base message.Checkpoint) error {
	seed, parent := seedDir(node, group, base), GroupDir(node, group)
	if base.Seq == 0 {
		return nil
	}
	removeOtherSeeds(seed, group)
	if _, err := os.Stat(seed); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	rows := filepath.Join(parent, RowsDir)
	if has, err := hasState(rows); err != nil {
		return err
	} else if has {
		return asowner.RemoveAll(seed)
	}
	if err := cmp.Or(asowner.RemoveAll(rows), asowner.MkdirAll(parent, 0o700), asowner.Rename(seed, rows)); err != nil {
		return err
	}
	_ = asowner.Remove(filepath.Dir(seed)) // it stays if it has other seeds
	return cmp.Or(storage.SyncDir(storage.Disk(), parent), storage.SyncDir(storage.Disk(), filepath.Dir(parent)), storage.SyncDir(storage.Disk(), node))
}

// removeOtherSeeds deletes what earlier attempts at a recovery have written for a group. Its
// first state is settled once a node opens it. A failure only wastes space.
func removeOtherSeeds(seed string, group uint64) {
	entries, _ := os.ReadDir(filepath.Dir(seed))
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), fmt.Sprint(group, "-")) && e.Name() != filepath.Base(seed) {
			_ = asowner.RemoveAll(filepath.Join(filepath.Dir(seed), e.Name()))
		}
	}
}

// hasState reports whether a store exists, opens and has executed a slot.
func hasState(rows string) (bool, error) {
	if _, err := os.Stat(rows); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	store, err := storage.OpenPebble(storage.Disk(), rows, storage.PebbleOptions{})
	if errors.Is(err, storage.ErrDamaged) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	applied := store.Applied()
	return applied > 0, store.Close()
}

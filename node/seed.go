package node

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/storage"
)

// dirSeeds holds recovered states until the node opens the groups that start from them.
const dirSeeds = "seeds"

func seedDir(node string, group uint64, base pbft.Checkpoint) string {
	return filepath.Join(node, dirSeeds, fmt.Sprintf("%d-%x", group, base.Root[:8]))
}

// writeSeed copies a group's first state into the directory of a node, which may be running.
func writeSeed(node string, group uint64, base pbft.Checkpoint, rows string) error {
	dir := seedDir(node, group, base)
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	return cmp.Or(createDir(dir, func(work string) error { return copyStore(work, rows) }), storage.SyncDir(storage.Disk(), node))
}

func copyStore(to, from string) error {
	if err := copyFolder(to, from); err != nil {
		return err
	}
	store, err := storage.OpenPebble(storage.Disk(), to, storage.PebbleOptions{}) // which syncs every file
	if err != nil {
		return fmt.Errorf("the copy of the state in %s: %w", to, err)
	}
	return store.Close()
}

// adoptSeed makes a seed, if there is one, the closed store of its group. A store that
// already has a state stays.
func adoptSeed(node string, group uint64, base pbft.Checkpoint) error {
	seed, parent := seedDir(node, group, base), groupDir(node, group)
	if base.Seq == 0 {
		return nil
	}
	removeOtherSeeds(seed, group)
	if _, err := os.Stat(seed); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	rows := filepath.Join(parent, dirRows)
	if has, err := hasState(rows); err != nil {
		return err
	} else if has {
		return os.RemoveAll(seed)
	}
	if err := cmp.Or(os.RemoveAll(rows), os.MkdirAll(parent, 0o700), os.Rename(seed, rows)); err != nil {
		return err
	}
	_ = os.Remove(filepath.Dir(seed)) // it stays if it has other seeds
	return cmp.Or(storage.SyncDir(storage.Disk(), parent), storage.SyncDir(storage.Disk(), filepath.Dir(parent)), storage.SyncDir(storage.Disk(), node))
}

// removeOtherSeeds deletes what earlier attempts at a recovery have written for a group. Its
// first state is settled once a node opens it. A failure only wastes space.
func removeOtherSeeds(seed string, group uint64) {
	entries, _ := os.ReadDir(filepath.Dir(seed))
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), fmt.Sprint(group, "-")) && e.Name() != filepath.Base(seed) {
			_ = os.RemoveAll(filepath.Join(filepath.Dir(seed), e.Name()))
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

package node

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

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
	if _, err := os.Stat(seed); errors.Is(err, fs.ErrNotExist) || base.Seq == 0 {
		return nil
	} else if err != nil {
		return err
	}
	rows := filepath.Join(parent, dirRows)
	if _, err := os.Stat(rows); err == nil {
		store, err := storage.OpenPebble(storage.Disk(), rows, storage.PebbleOptions{})
		if err != nil {
			return err
		}
		applied := store.Applied()
		if err := store.Close(); err != nil {
			return err
		} else if applied > 0 {
			return os.RemoveAll(seed)
		}
	}
	if err := cmp.Or(os.RemoveAll(rows), os.MkdirAll(parent, 0o700), os.Rename(seed, rows)); err != nil {
		return err
	}
	_ = os.Remove(filepath.Dir(seed)) // it stays if it has other seeds
	return cmp.Or(storage.SyncDir(storage.Disk(), parent), storage.SyncDir(storage.Disk(), filepath.Dir(parent)), storage.SyncDir(storage.Disk(), node))
}

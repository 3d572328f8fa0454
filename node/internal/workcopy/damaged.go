package workcopy

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// remnantsDir lies in Store.Dir, and has the stores of its remnants.
const remnantsDir = "remnants"

// Remnant is an open copy of the readable part of a damaged store.
type Remnant struct {
	Rows *storage.PebbleRows // nil once it is closed
	Slot message.Seq         // whose state the store had saved; 0 if it does not tell
	path string

	memory storage.PebbleOptions
}

// Open opens a closed remnant.
func (r *Remnant) Open() (err error) {
	r.Rows, err = storage.OpenPebble(storage.Disk(), r.path, r.memory)
	return err
}

// Close closes the remnant. An error loses nothing, because it was only read, or has been flushed.
func (r *Remnant) Close() {
	if r.Rows != nil {
		_, r.Rows = r.Rows.Close(), nil
	}
}

// DamagedOrigins returns the original stores that may have more than the copy that OpenOrReset has
// opened. Release e8da1be set a damaged store aside and went on with an empty one, so there may be two.
func (x *Store) DamagedOrigins() (dirs []string) {
	if x.damaged {
		dirs = append(dirs, filepath.Join(x.Origin, datadir.RowsDir))
	}
	if !x.discarded && files.Exists(x.Origin, datadir.DamagedDir) && host.OpenFragments(x.Rows, x.Options.Config.Group).Slot() == 0 {
		dirs = append(dirs, filepath.Join(x.Origin, datadir.DamagedDir))
	}
	return dirs
}

// OpenRemnants salvages DamagedOrigins, and returns the newest first. The caller closes them, also after an error.
func (x *Store) OpenRemnants(origins []string) (all []*Remnant, err error) {
	disk, memory, group := storage.Disk(), *cmp.Or(x.Memory, &RowsMemory), uint64(0)
	if x.Group != nil {
		group = x.Group.ID
	}
	for _, origin := range origins {
		r := &Remnant{path: filepath.Join(x.Dir, remnantsDir, filepath.Base(origin)), memory: memory}
		copied := r.path + "-copy" // Pebble locks what it reads, and may have merged or deleted files of the working copy
		if _, err = datadir.CopyReadable(copied, origin); err == nil {
			err = storage.Salvage(disk, copied, r.path, memory)
		}
		if err = errors.Join(err, asowner.RemoveAll(copied)); err != nil {
			return all, err
		}
		if err = r.Open(); err != nil {
			return all, err
		}
		r.Slot, all = host.OpenFragments(r.Rows, group).Slot(), append(all, r)
	}
	slices.SortStableFunc(all, func(a, b *Remnant) int { return cmp.Compare(b.Slot, a.Slot) })
	return all, nil
}

// Adopt closes a remnant that has been completed, and starts over with it in place of the original rows.
func (x *Store) Adopt(r *Remnant) error {
	if _, err := r.Rows.Flush(); err != nil {
		return err
	}
	r.Close()
	x.repaired = r.path
	return x.StartOver(false)
}

// RemoveRemnants deletes the closed remnants. The store cannot start over afterwards.
func (x *Store) RemoveRemnants() error { return asowner.RemoveAll(filepath.Join(x.Dir, remnantsDir)) }

// Discard empties a closed store whose original rows, damaged or not, do not belong to its log.
func (x *Store) Discard() error {
	x.discarded = true
	return asowner.RemoveAll(x.Path())
}

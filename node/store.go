package node

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// dirRemoved has the files that are being deleted.
const dirRemoved = "removed"

// store is the rows of one group. All stores share the disk's caches.
type store struct {
	group  uint64
	rows   *storage.PebbleRows
	upkeep rowstore.Upkeep // of rows

	// The loop lock guards these.
	replicated    bool   // other nodes have the state, so a corrupt store can be repaired
	defragmented  uint64 // rows.Defragmentations at the last truncation of the WAL
	defragFlushed uint64 // and at the last flush
	skippedMerges uint64 // upkeep.SkippedMerges at the last warning

	mu     sync.RWMutex // read-locked by background work; closing needs the loop lock too
	closed bool
}

// use runs background work, unless the store is closed.
func (s *store) use(work func()) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.closed {
		work()
	}
}

// stores returns the open stores. It needs no lock.
func (d *disk) stores() []*store {
	if list := d.opened.Load(); list != nil {
		return *list
	}
	return nil
}

// openStore opens a group's store with one of so many shares of the memory budget.
func (d *disk) openStore(group uint64, shares int, replicated bool) (_ *store, err error) {
	s, parent := &store{group: group, replicated: replicated}, datadir.GroupDir(d.dir, group)
	if group != 0 {
		if err := errors.Join(d.fsys.MkdirAll(parent, 0o700), storage.SyncDir(d.fsys, filepath.Dir(parent)), storage.SyncDir(d.fsys, d.dir)); err != nil {
			return nil, err
		}
	}
	dir, o := filepath.Join(parent, dirRows), storage.PebbleOptions{Cache: d.cache, ShareDescriptors: true, MemTableBytes: uint64(d.memTable(shares))}
	if s.rows, err = storage.OpenPebble(d.fsys, dir, o); err != nil {
		return nil, err
	}
	s.upkeep = rowstore.UpkeepOf(s.rows)
	d.opened.Store(new(append(slices.Clone(d.stores()), s)))
	return s, nil
}

// closeStore closes a store, and marks it for a salvage if it or cause says that it is corrupt.
func (d *disk) closeStore(s *store, cause error) {
	d.opened.Store(new(slices.DeleteFunc(slices.Clone(d.stores()), func(x *store) bool { return x == s })))
	s.mu.Lock()
	defer s.mu.Unlock()
	cause, s.closed = errors.Join(cause, s.rows.Err()), true
	d.closeErr = cmp.Or(d.closeErr, s.rows.Close())
	if s.replicated {
		d.markDamaged(s.group, cause)
	}
}

// removeStore deletes a closed store. It is renamed first, so that a crash leaves all of it or nothing.
func (d *disk) removeStore(group uint64) error {
	dir, trash := datadir.GroupDir(d.dir, group), filepath.Join(d.dir, dirRemoved)
	if group == 0 {
		dir = filepath.Join(dir, dirRows)
	}
	d.trash.Lock()
	defer d.trash.Unlock()
	if err := d.fsys.MkdirAll(trash, 0o700); err != nil {
		return err
	}
	name := rand.Text() // an earlier store of the same group may still be there
	if err := d.fsys.Rename(dir, filepath.Join(trash, name)); errors.Is(err, fs.ErrNotExist) {
		d.deleteLater()
		return nil
	} else if err = cmp.Or(err, storage.SyncDir(d.fsys, filepath.Dir(dir))); err != nil {
		return err
	}
	d.log.Info("deleting the replica of a group", "group", group)
	d.deleteLater(name)
	return nil
}

// deleteLater deletes entries of dirRemoved in the background, because a large store would stall the
// node's groups. The directory goes with its last entry.
func (d *disk) deleteLater(names ...string) {
	trash := filepath.Join(d.dir, dirRemoved)
	d.removing.Go(func() {
		for _, name := range names {
			if err := d.fsys.RemoveAll(filepath.Join(trash, name)); err != nil {
				d.log.Warn("cannot delete the replica", "dir", trash, "error", err)
			}
		}
		d.trash.Lock()
		defer d.trash.Unlock()
		_ = d.fsys.Remove(trash) // it fails while another deletion runs
	})
}

// storedGroups returns the groups that may have a store, and resumes an interrupted removal.
func (d *disk) storedGroups() ([]uint64, error) {
	if names, err := d.fsys.List(filepath.Join(d.dir, dirRemoved)); err == nil {
		d.deleteLater(names...)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return listGroups(d.fsys, d.dir)
}

func listGroups(fsys storage.FS, dir string) ([]uint64, error) {
	names, err := fsys.List(filepath.Join(dir, datadir.GroupsDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	groups := []uint64{0}
	for _, name := range names {
		if id, err := strconv.ParseUint(name, 10, 64); err == nil {
			groups = append(groups, id)
		}
	}
	return groups, nil
}

// warnOfSkippedMerges logs the stores that have lacked the space for a merge since the last call.
func (d *disk) warnOfSkippedMerges() {
	for _, s := range d.stores() {
		if n := s.upkeep.SkippedMerges(); n != s.skippedMerges {
			s.skippedMerges = n
			d.log.Warn("not enough disk space to merge or defragment sstables; free some, then repeat any `tagma defrag`", "group", s.group, "dir", d.dir)
		}
	}
}

// storeErr returns the first failure of an open store.
func (d *disk) storeErr() (err error) {
	for _, s := range d.stores() {
		s.use(func() { err = cmp.Or(err, s.rows.Err()) })
	}
	return err
}

func flushStores(stores []*store) (r flushResult) {
	for _, s := range stores {
		s.use(func() {
			applied, err := s.rows.Flush()
			r.stores, r.applied, r.err = append(r.stores, s), append(r.applied, applied), cmp.Or(r.err, err)
		})
	}
	return r
}

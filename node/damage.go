package node

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// A read that meets damage stops the node, so that nothing leaves which was computed from it. The
// next start replaces the store by its readable part, and the replica then fetches the rest.
// The node's other groups run meanwhile.
// These names lie beside a group's rows.
const (
	fileNeedsSalvage = "rows-need-salvage" // from the discovery of damage until the store is replaced
	dirSalvaged      = "rows-salvaged"     // the complete replacement, until it is renamed
	dirDamaged       = datadir.DamagedDir  // the store that was replaced last
)

// salvaging is the state of a replica whose store is being salvaged.
const salvaging = control.StoreDamaged + "; the node is copying the readable part"

// salvages are the stores that a running node replaces, one after the other. Nothing else may use
// their directories meanwhile. The loop lock guards it.
type salvages struct {
	pending []uint64    // groups, each once; the first is under way
	untried []uint64    // groups whose new store has not been opened yet
	next    chan uint64 // hands that first group to the salvager; capacity 1
	err     error       // stops the node
}

func (s *salvages) includes(group uint64) bool { return slices.Contains(s.pending, group) }

func (s *salvages) add(groups ...uint64) {
	if len(s.pending) == 0 && len(groups) > 0 {
		s.next <- groups[0]
	}
	s.pending = append(s.pending, groups...)
}

// finish ends the salvage that is under way. After an error, its store stays unusable.
func (s *salvages) finish(err error) {
	if err != nil {
		s.err = err
		return
	}
	s.untried, s.pending = append(s.untried, s.pending[0]), s.pending[1:]
	if len(s.pending) > 0 {
		s.next <- s.pending[0]
	}
}

// markDamaged marks a closed store for a salvage, if err says that it is damaged. Peers must be
// able to repair it. The WAL stays, so the key may go on voting.
func (d *disk) markDamaged(group uint64, err error) (marked bool) {
	if !errors.Is(err, storage.ErrDamaged) {
		return false
	}
	d.log.Warn("the store is damaged", "group", group, "error", err)
	parent := datadir.GroupDir(d.dir, group)
	file, err := d.fsys.Create(filepath.Join(parent, fileNeedsSalvage), vfs.WriteCategoryUnspecified)
	if err == nil {
		err = cmp.Or(file.Close(), storage.SyncDir(d.fsys, parent))
	}
	if err != nil {
		d.log.Error("cannot mark the store for repair", "dir", parent, "error", err)
	}
	return err == nil
}

// damagedGroups returns the groups whose stores wait for a salvage.
func damagedGroups(o Options) []uint64 {
	fsys := o.FS
	if fsys == nil {
		fsys = storage.Disk()
	}
	groups, _ := listGroups(fsys, o.Dir) // the start reports the error
	return slices.DeleteFunc(groups, func(group uint64) bool {
		_, err := fsys.Stat(filepath.Join(datadir.GroupDir(o.Dir, group), fileNeedsSalvage))
		return err != nil
	})
}

// salvagesInBackground reports whether the node runs without a damaged store. Its start waits in two cases. In a
// cluster of one group it would have nothing to do. And a machine that is not recorded must be checked against all stores.
func (n *Node) salvagesInBackground() bool {
	check := n.machine.check
	return n.core != nil || (len(n.folder.Directory.Groups) > 1 && check.Recorded == check.Own)
}

// salvageStores deals with the marked stores at a start. If the node waits for them, it tells `tagma status` why.
func (n *Node) salvageStores() error {
	groups := damagedGroups(n.o)
	if len(groups) == 0 || n.salvagesInBackground() {
		n.salvages.add(groups...)
		return nil
	}
	stop, err := serveState(n.o, n.folder, func() string { return salvaging })
	if err != nil {
		return err
	}
	defer stop()
	for _, group := range groups {
		if err := n.salvageNow(group); err != nil {
			return err
		}
	}
	return nil
}

// salvageNow salvages a store before the loop runs. A large one takes hours, so /livez must answer without it.
func (n *Node) salvageNow(group uint64) error {
	if err := n.endpoints.show(newMonitor(fixedState(n.folder.ID, group, salvaging)), n.o); err != nil {
		return err
	}
	if err := n.disk.salvage(context.Background(), group); err != nil {
		return n.disk.failed(err)
	}
	return nil
}

// openOrSalvage opens a store, and salvages it if that shows damage. It does not salvage the result of a
// salvage again at once, which might never end, and would delete the original.
func (n *Node) openOrSalvage(group uint64, shares int, replicated bool) (*store, error) {
	untried := slices.Contains(n.salvages.untried, group)
	n.salvages.untried = slices.DeleteFunc(n.salvages.untried, func(g uint64) bool { return g == group })
	s, err := n.disk.openStore(group, shares, replicated)
	if !untried && replicated && n.disk.markDamaged(group, err) {
		if n.salvagesInBackground() {
			n.salvages.add(group)
			return nil, multihost.ErrStoreBusy
		}
		if err := n.salvageNow(group); err != nil {
			return nil, err
		}
		s, err = n.disk.openStore(group, shares, replicated)
	}
	if err != nil {
		return nil, n.disk.failed(err)
	}
	return s, nil
}

// salvager works off the pending salvages until the node stops.
func (n *Node) salvager(ctx context.Context) {
	for {
		select {
		case group := <-n.salvages.next:
			err := n.disk.salvage(ctx, group)
			n.inRound(func() {
				n.salvages.finish(err)
				n.core.StoreFreed()
				n.wake() // the next round reports an error
			})
		case <-ctx.Done():
			return
		}
	}
}

// interruptibleFS ends a salvage at the next table or tree file of the damaged store.
type interruptibleFS struct {
	storage.FS
	ctx context.Context
	dir string
}

// Open implements vfs.FS. A salvage takes only an error of the operating system for something other than damage.
func (f interruptibleFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	if f.ctx.Err() != nil && filepath.Dir(name) == f.dir {
		return nil, syscall.ECANCELED
	}
	return f.FS.Open(name, o...)
}

// salvage replaces a marked store by its readable part. After a crash or the end of ctx, the next call continues or starts over.
func (d *disk) salvage(ctx context.Context, group uint64) error {
	parent := datadir.GroupDir(d.dir, group)
	rows, salvaged, damaged := filepath.Join(parent, dirRows), filepath.Join(parent, dirSalvaged), filepath.Join(parent, dirDamaged)
	if _, err := d.fsys.Stat(rows); !errors.Is(err, fs.ErrNotExist) {
		d.log.Warn("salvaging the readable part of the store", "group", group)
		if err := cmp.Or(d.fsys.RemoveAll(salvaged), d.fsys.RemoveAll(damaged)); err != nil {
			return err
		}
		if err := storage.Salvage(interruptibleFS{d.fsys, ctx, rows}, rows, salvaged, storage.PebbleOptions{MemTableBytes: 4 << 20, CacheBytes: 16 << 20}); err != nil {
			return err
		}
		if err := cmp.Or(d.fsys.Rename(rows, damaged), storage.SyncDir(d.fsys, parent)); err != nil {
			return err
		}
	}
	if err := d.fsys.Rename(salvaged, rows); err != nil && !errors.Is(err, fs.ErrNotExist) { // an operator may have deleted the store
		return err
	}
	if err := storage.SyncDir(d.fsys, parent); err != nil {
		return err
	}
	return d.fsys.Remove(filepath.Join(parent, fileNeedsSalvage))
}

// logRepair logs each change in the repair of the replica's store.
func (r *replica) logRepair() {
	if r.host == nil {
		return
	}
	damage := r.host.Plane().Damage()
	if damage == r.damage {
		return
	}
	r.damage = damage
	if damage != "" {
		r.log.Warn("the replica executes nothing until it is repaired; see `tagma status`", "cause", damage)
		return
	}
	s := r.host.Transfers()
	r.log.Info("store repaired", "fetched_bytes", s.Bytes, "nodes", s.Nodes, "rows", s.Rows)
}

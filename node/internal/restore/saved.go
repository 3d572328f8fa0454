package restore

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// idleStoreBytes is the size of the memtable of a store that is only read, and of its write buffers.
const idleStoreBytes = 256 << 10

// savedKeyspaces reads single keyspaces of a state, and opens the stores that have them. Those stay open, because
// their rows are read again later. A table may lie in hundreds of groups, so they share the cache of one store.
type savedKeyspaces struct {
	state *workcopy.State
	open  []*workcopy.Store
	cache *storage.Cache // nil until a store is opened
}

// partOf returns the index of the state's part that has a keyspace, or -1.
func (s *savedKeyspaces) partOf(name string) int {
	return slices.IndexFunc(s.state.Parts, func(p workcopy.Part) bool { return p.Ranges.Has(directory.Position([]byte(name))) })
}

// plane opens the state of a keyspace's group.
func (s *savedKeyspaces) plane(name string) (host.Plane, error) {
	at := s.partOf(name)
	if at < 0 { // a backup covers every position, but a download of the target does not
		return host.Plane{}, advice.Refuse("repeat the command", "keyspace %q has appeared in a group that was not downloaded", name)
	}
	x := s.state.Parts[at].Store
	if !slices.Contains(s.open, x) {
		if err := s.openStore(x); err != nil {
			return host.Plane{}, err
		}
	}
	return x.Remains.Plane(), nil
}

func (s *savedKeyspaces) openStore(x *workcopy.Store) error {
	memory := workcopy.RowsMemory
	if s.cache == nil { // the memtables count against it
		s.cache = storage.NewCache(memory.CacheBytes/2+int64(len(s.state.Parts))*idleStoreBytes, memory.CacheBytes/4)
	}
	memory.Cache, memory.ShareDescriptors = s.cache, true
	x.Memory = &memory
	defer func() { x.Memory = nil }() // the store may be opened again once the cache is closed
	if err := x.Open(); err != nil {
		x.Release()
		return err
	}
	x.Remains.Plane().SetJournal(idleStoreBytes) // which also bounds its cache of large values
	s.open = append(s.open, x)
	return nil
}

// rows returns those of a keyspace, and reports whether it stores anything.
func (s *savedKeyspaces) rows(name string) (_ machine.Rows, exists bool, _ error) {
	plane, err := s.plane(name)
	if err != nil {
		return nil, false, err
	}
	rows, usage := plane.Keyspace([]byte(name))
	if usage.Deleting {
		return nil, false, advice.Refuse("use an earlier backup, which `tagma backup ls` lists", "keyspace %q was being deleted or restored when the backup was taken", name)
	}
	return rows, usage.Bytes > 0, nil
}

// close returns the first error of reading, which ends a scan silently.
func (s *savedKeyspaces) close() (err error) {
	for _, x := range s.open {
		err = cmp.Or(err, x.Rows.Err())
		x.Release()
	}
	if s.cache != nil {
		s.cache.Close()
	}
	s.open, s.cache = nil, nil
	return err
}

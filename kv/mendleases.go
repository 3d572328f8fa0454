package kv

import (
	"github.com/tagma-db/tagma/internal/state/loss"
)

// leaseDoubts are the leases of a mended keyspace that may differ from those of the old group.
// No key joins such a lease. Its keys are in doubt too, and it deletes them no earlier than it did there,
// unless the record of an outage is lost.
type leaseDoubts struct {
	damage loss.Damage    // of the saved state, which tells the lost leases
	ids    map[int64]bool // may have been granted, renewed or revoked
	all    bool           // the keyspace may have been deleted
	keysOf map[int64]bool // may have other keys
}

// has reports whether a lease may exist although it is absent here, or the reverse.
func (d *leaseDoubts) has(id int64) bool {
	return id != 0 && (d.all || d.ids[id] || d.damage.Lacks(leaseKey(id)))
}

// mayForbid reports whether an operation on a lease may have been refused although it is allowed now, or the
// reverse. While authentication is enabled, it needs the right to write all keys of that lease.
func (d *leaseDoubts) mayForbid(id int64, h head) bool {
	return h.enabled && id != 0 && (d.keysOf[id] || d.has(id))
}

// doubtLease follows an operation on a lease that may or may not have run. The lease stays, and so do its keys.
func (m *mended) doubtLease(s *store, id int64) {
	if id == 0 || m.leases.ids[id] {
		return
	}
	m.leases.ids[id] = true
	for _, key := range s.held(id) {
		m.doubtKey(s, key, id)
	}
}

// detach takes a key from its lease.
func (s *store) detach(key []byte) { s.put(Put{Key: key, IgnoreValue: true}) }

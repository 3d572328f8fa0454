package kv

import (
	"slices"

	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/machine"
)

// leaseDoubts are the leases of a mended keyspace that may differ from those of the old group.
// No key joins such a lease. Its keys are in doubt too, and it deletes them no earlier than it did there.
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

// BeforeExpire implements loss.ExpiryGuard. The lease that ends first decides when outages are noticed, so once
// any is lost or in doubt, the old group may have extended all the others. None expires then: it is renewed, and is in doubt.
func (m *mended) BeforeExpire(rows machine.Rows, time int64) {
	if !m.checksLost && len(m.leases.ids) == 0 {
		return
	}
	s := newStore(rows, readHead(rows), machine.Call{Time: time, Protocol: machine.ProtocolOf(rows)})
	for _, id := range slices.Concat(s.dueLeases(true, time, 0), s.dueLeases(false, time, 0)) {
		if old, _ := readLease(rows, id); s.leaseChecks().deadline(old) <= time {
			m.doubtLease(&s, id)
			l := old
			l.end, l.extended = time+1000*l.ttl, false
			l.write(rows, &old)
		}
	}
}

// detach takes a key from its lease.
func (s *store) detach(key []byte) {
	defer s.causing(CauseRecovery)()
	s.put(Put{Key: key, IgnoreValue: true})
}

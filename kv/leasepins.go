package kv

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// leasesToPin returns the leases of a part's keys, which must not end before the decision [I20].
// A lease that is due, or for which an operation waits, admits no new part.
func (s *store) leasesToPin(ledger *twophase.Ledger, keys []twophase.Key) (ids []int64, _ Code) {
	for _, k := range keys {
		switch id := s.before(k.Name).lease; {
		case id == 0:
		case !protocol.Has(s.protocol, protocol.SplitLeases):
			return nil, CodeLeasedKey
		default:
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	for _, id := range ids {
		if s.isDue(id) || ledger.Reserved(id) {
			ledger.UrgePins(id)
			ledger.Counts.Conflicts++
			return nil, CodeConflict
		}
	}
	return ids, CodeOK
}

// isDue reports whether a lease is past its end and still stored.
func (s *store) isDue(id int64) bool {
	l, ok := readLease(s.rows, id)
	checks := s.leaseChecks()
	return ok && checks.deadline(l) <= checks.grace.horizon(max(s.now, checks.last))
}

// claimedLease returns the lease whose keys an operation deletes or lists, or 0.
func (s *store) claimedLease(op Op) int64 {
	if !protocol.Has(s.protocol, protocol.SplitLeases) {
		return 0
	}
	switch op := op.(type) {
	case Revoke:
		return op.ID
	case LeaseKeys:
		return op.ID
	case TimeToLive:
		if op.Keys {
			return op.ID
		}
	case Grant: // it first ends an expired lease with its ID
		if s.isDue(op.ID) {
			return op.ID
		}
	}
	return 0
}

// postponeExpiry reports whether parts pin a lease that has expired. The lease then leaves the due
// rows until resumeExpiry, so that it neither wakes the group nor holds up other leases.
func (s *store) postponeExpiry(l lease) bool {
	if !protocol.Has(s.protocol, protocol.SplitLeases) || !twophase.Of(s.rows, false).Postpone(l.id, Revoke{ID: l.id}.Encode()) {
		return false
	}
	old := l
	l.extended = true // no outage may bring it back
	l.write(s.rows, &old)
	s.rows.Delete(dueKey(l.weight > 0, l.end, l.id))
	return true
}

// resumeExpiry makes a postponed lease due now. Its old end would look like an outage.
func (s *store) resumeExpiry(id int64) {
	l, ok := readLease(s.rows, id)
	if _, scheduled := s.rows.Get(dueKey(l.weight > 0, l.end, id)); !ok || scheduled {
		return // the keyspace was deleted or restored meanwhile
	}
	s.checkLeases()
	l.end = s.expiryHorizon()
	l.write(s.rows, nil)
}

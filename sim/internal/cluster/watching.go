package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/kv"
)

// watching is the watchers of a run, and what has really happened to their keyspaces and rights.
// The ledgers call executed, restarted and endSlot, also on a nil one.
type watching struct {
	w          *world
	chronicles map[*keyspace]*chronicle
	watchers   []*watcher    // those that have not stopped
	table      *table        // nil unless they watch one
	guard      *guard        // nil unless their keyspace has access rules
	doomed     *keyspace     // it is about to be deleted; may be nil
	history    *eventHistory // nil unless the run has followers of events in place of watchers
	hoarded    bool          // a hoarder has subscribed
	hubs       hubAudit

	lossRate int      // of the frames of subscriptions, besides the network's, while faults are active; 0: none
	steps    []string // of the present slot
}

func (w *world) startWatching(spaces ...*keyspace) *watching {
	s := &watching{w: w, chronicles: map[*keyspace]*chronicle{}, hubs: newHubAudit()}
	for _, k := range spaces {
		s.chronicles[k] = newChronicle(k)
	}
	w.truth.watching = s
	return s
}

// executed follows a call that a reference has repeated.
func (s *watching) executed(k *keyspace, x execution) {
	if s != nil && s.history != nil {
		s.steps = append(s.steps, s.history.executed(x)...)
	}
	if s == nil || s.chronicles[k] == nil {
		return
	}
	c := s.chronicles[k]
	for _, r := range c.record() {
		switch {
		case r.deferred:
			s.steps = append(s.steps, "delete deferred")
		case x.Op == nil:
			s.steps = append(s.steps, "lease expired")
		default:
			s.steps = append(s.steps, "keys changed")
		}
	}
	op, _ := kv.DecodeOp(x.Op) // the hostile client damages some
	if as, ok := op.(kv.As); ok {
		op = as.Op
	}
	if _, ok := op.(kv.Compact); ok {
		s.steps = append(s.steps, "history compacted")
	}
	if s.guard.executed(x) {
		s.steps = append(s.steps, "rights changed")
	}
}

// restarted follows a reference that a restore, a deletion or a split has given other rows.
func (s *watching) restarted(k *keyspace) {
	switch {
	case s == nil:
	case s.history != nil:
		s.history.restarted()
	case s.chronicles[k] != nil:
		s.chronicles[k].restart()
	case s.table != nil:
		s.chronicles[k] = s.chronicles[s.table.root()].inherit(k)
	}
}

// endSlot follows the first execution of a slot.
func (s *watching) endSlot(n *node, l *ledger) {
	if s == nil {
		return
	}
	if k := s.doomed; k != nil && k.owner == l && len(k.machineRowsIn(l)) == 1 {
		k.restartFrom(l)
		for _, o := range k.reads { // the deletion has purged long cached results, so a client may order an open read again
			o.purged = o.executed != nil
		}
		s.doomed, s.steps = nil, append(s.steps, "keyspace deleted")
	}
	for _, x := range s.watchers {
		if x.c.space.owner == l {
			x.noteRights()
		}
	}
	for _, k := range s.w.truth.spaces {
		if c := s.chronicles[k]; c != nil {
			c.settled = c.last
		}
	}
	for _, step := range slices.Compact(s.steps) {
		s.w.reach(step, n, l.id)
	}
	s.steps = nil
}

// carry loses, delays or repeats some frames between a subscriber and a replica.
func (s *watching) carry(deliver func()) {
	w := s.w
	if !w.faults.active || s.lossRate == 0 {
		deliver()
		return
	}
	switch w.random.IntN(s.lossRate) {
	case 0:
		w.Coverage["frames of subscriptions lost"]++
	case 1:
		w.Coverage["frames of subscriptions delayed"]++
		w.after(w.between(1, 500), deliver)
	case 2:
		w.Coverage["frames of subscriptions repeated"]++
		w.after(w.between(1, 500), deliver)
		deliver()
	default:
		deliver()
	}
}

func (s *watching) all(holds func(*watcher) bool) bool {
	return !slices.ContainsFunc(s.watchers, func(x *watcher) bool { return !holds(x) })
}

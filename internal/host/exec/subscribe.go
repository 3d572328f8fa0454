package exec

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/machine"
)

// Subscribers are told what committed slots write. See subscription.Hub for the methods.
type Subscribers interface {
	Observer(keyspace wire.Digest) changes.Observer
	Wrote(keyspace wire.Digest, key, value []byte)
}

// Feed has Execute tell subscribers of its writes. The scratch copy of a tentative execution has none.
func (x *Executor) Feed(s Subscribers) { x.subscribers = s }

// machinePrefixBytes is the length of MachinePrefix.
const machinePrefixBytes = 1 + len(wire.Digest{}) + 1

// tellSubscribers passes on the writes to machine rows. Every write of a slot comes
// through here, including those that bypass the machine, as a restore's and a deletion's do.
func (t *tracked) tellSubscribers(key, value []byte) {
	if t.subscribers != nil && len(key) >= machinePrefixBytes && key[0] == spacePartition && key[machinePrefixBytes-1] == partMachine {
		t.subscribers.Wrote(wire.Digest(key[1:]), key[machinePrefixBytes:], value)
	}
}

// Observer implements changes.ObservedRows.
func (s *scoped) Observer() changes.Observer {
	if s.t.subscribers == nil {
		return nil
	}
	return s.t.subscribers.Observer(wire.Digest(s.prefix[1:]))
}

// Unmetered implements changes.ObservedRows.
func (s *scoped) Unmetered() machine.Rows {
	return &scoped{t: &tracked{store: s.store, version: s.t.version, machine: s.t.machine}, store: s.store, prefix: s.prefix}
}

// SubscriptionReads are the reads that a subscription.Hub needs of the executed state.
type SubscriptionReads struct {
	x      *Executor
	source changes.Source
}

// SubscriptionReads returns them for a machine's source of changes.
func (x *Executor) SubscriptionReads(source changes.Source) SubscriptionReads {
	return SubscriptionReads{x, source}
}

// Authorize implements subscription.Replica. The audit log gets the opening as a read of changes.
func (r SubscriptionReads) Authorize(client auth.PublicKey, keyspace, op []byte, ranges []changes.Span, loggedIn bool) (g changes.Grant, head changes.Head, work int, ok bool) {
	x := r.x
	t := x.track()
	if bytes.Equal(keyspace, pbft.ClusterKeyspace) || !x.Listed(client) || x.FenceRead(client, keyspace) != control.Allowed || t.hidden(keyspace, x.Control()) {
		return g, head, 1, false
	}
	rows, call := t.scope(keyspace, partMachine), x.authority().newCall(keyspace, client, t.version)
	call.Op = op
	row, _ := rows.Get(r.source.HeadKey())
	head = r.source.DecodeHead(row)
	g, result, ok := r.source.Authorize(rows, call, ranges, loggedIn)
	if !loggedIn {
		x.Observe(trail.Event{Kind: trail.Read, Client: client, Keyspace: keyspace, Op: op, Result: result, Number: uint64(head.Revision)})
	}
	return g, head, t.cost, ok
}

// History implements subscription.Replica, within the round's budget for unordered reads.
func (r SubscriptionReads) History(client auth.PublicKey, keyspace []byte, from int64, previous bool, o changes.Observer) (work int, ok bool) {
	x := r.x
	t := x.track()
	rows := &readOnly{scoped: t.scope(keyspace, partMachine)}
	x.reserveReads(client)
	rows.budget = &x.readsLeft
	ok = r.source.History(rows, x.authority().newCall(keyspace, client, t.version), from, previous, o)
	return t.cost, ok && x.readsLeft >= 0
}

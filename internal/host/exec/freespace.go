package exec

// Followers need a service's events, so at a quota the service refuses calls until they expire. Only
// protocols 7 and 8 let the oldest events give way instead. Under protocol 8 they go if that helps:
//
//   - The keyspace is at its own quota. A shared one stays reached, whatever a slot deletes.
//   - Their bytes bring the keyspace below that quota, so that the operation runs.
//   - The service has not promised to keep them.
//
// Protocol 7 has none of these conditions: each growing operation at any quota deletes some events, even
// if it is then refused. Its replicas spare them at a shared quota, by refusing before the order.

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/events"
	"github.com/tagma-db/tagma/machine"
)

// spaceFreer is a machine with rows that it can do without under protocol 7.
type spaceFreer interface {
	machine.Saver
	// FreeSpace deletes a bounded number of them. That stands even if the operation is then refused.
	FreeSpace(machine.Rows)
}

// eventKeeper is a machine whose events may give way at its quota.
type eventKeeper interface {
	machine.Saver
	machine.Publisher
	// PromisesEvents reports whether they must stay nevertheless.
	PromisesEvents(machine.Rows) bool
}

// freeSpace precedes an operation, and deletes what gives way to it.
func freeSpace(m machine.Machine, rows *scoped, call machine.Call) {
	u, quota := rows.usage, call.Limits.QuotaBytes
	atOwnQuota := quota > 0 && u.bytes >= quota
	if u.purging || !u.blocked && !atOwnQuota || rows.t.has(protocol.RetainedEvents) {
		return
	}
	if !rows.t.has(protocol.KeptEvents) {
		if f, ok := m.(spaceFreer); ok && rows.t.has(protocol.FreedSpace) && f.Grows(call.Op) {
			f.FreeSpace(rows)
		}
		return
	}
	refusedAnyway := u.blocked || int64(len(call.Op)) > quota
	if k, ok := m.(eventKeeper); ok && !refusedAnyway && k.Grows(call.Op) && !k.PromisesEvents(rows) {
		events.MakeRoom(k, rows, u.bytes+rows.preparedBytes()-quota+1)
	}
}

// WastesEvents reports whether protocol 7 would delete events for a request, which a shared quota then refuses.
func (x *Executor) WastesEvents(q *message.Request) (wastes bool) {
	k, ok := x.Machine.(eventKeeper)
	if !ok || !x.Has(protocol.FreedSpace) || x.Has(protocol.KeptEvents) || x.state.Partial || bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		return false
	}
	if x.BlockingQuota(q.Client, q.Keyspace) == nil {
		return false
	}
	call := x.authority().newCall(q.Keyspace, q.Client, x.Protocol())
	q.Each(func(op []byte) {
		call.Op = op
		wastes = wastes || k.Grows(op) && !events.Handles(k, call)
	})
	if wastes {
		_, wastes = k.EventLog().Oldest(x.track().scope(q.Keyspace, partMachine))
	}
	return wastes
}

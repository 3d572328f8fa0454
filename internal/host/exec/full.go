package exec

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/events"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// Growth is what a request asks of a full disk.
type Growth uint8

// The values of Growth.
const (
	NoGrowth   Growth = iota
	EmptyDrop         // it drops an empty keyspace, which leaves a session and a tombstone
	Withdrawal        // it withdraws a refused request in an empty keyspace, which leaves a session
	Grows
)

// freeWithdrawals is how many unacknowledged withdrawals an open session may keep without being counted.
const freeWithdrawals = 8

// Growth says whether a request needs room: for what it writes, for its answer,
// or for its session where there is nothing to delete.
func (x *Executor) Growth(q *message.Request) Growth {
	if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		if x.loadsPage(q) {
			return Grows
		}
		return NoGrowth // it may be what brings a node with room
	}
	m, ok := x.Machine.(machine.Saver)
	grows, tells := false, false
	_, publishes := x.Machine.(machine.Publisher)
	var call machine.Call
	if publishes {
		call = x.authority().newCall(q.Keyspace, q.Client, x.Protocol())
	}
	q.Each(func(op []byte) {
		call.Op = op
		reads := publishes && events.Handles(x.Machine, call)
		grows = grows || !reads && (!ok || m.Grows(op))
		tells = tells || reads || ok && m.Tells(op)
	})
	many := clientOf(x.read(q), q).sessions > x.Sessions.Records // too many to scan for each request
	if grows || tells && !many && x.hoards(q) {
		return Grows
	}
	if many && x.outgrown(q) && (tells || q.Count > freeOperations || q.Number > q.Acked+1) {
		if q.Count == 0 {
			return Withdrawal
		}
		return Grows
	}
	switch {
	case !x.track().scope(q.Keyspace, partMachine).empty():
		return NoGrowth
	case x.isDrop(q):
		return EmptyDrop
	case q.Count > 0 || x.state.Partial:
		return Grows
	case !x.look(q).fresh && q.Number <= q.Acked+freeWithdrawals:
		return NoGrowth
	}
	return Withdrawal
}

// Outcomes returns how many outcomes of transactions a request may leave. Growth does not count them.
func (x *Executor) Outcomes(q *message.Request) (count int) {
	if m, ok := x.Machine.(twophase.Machine); ok && !bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		q.Each(func(op []byte) {
			if m.LeavesOutcome(op) {
				count++
			}
		})
	}
	return count
}

// isDrop lets a table's empty shards be locked when the table is deleted to make room.
func (x *Executor) isDrop(q *message.Request) bool {
	m, drops := x.Machine.(interface{ Drops(op []byte) bool })
	drops = drops && q.Count == 1 && x.Has(protocol.Drops)
	q.Each(func(op []byte) { drops = drops && m.Drops(op) })
	return drops
}

// hoards reports whether the client's sessions in a keyspace keep more answers
// than one of them may.
func (x *Executor) hoards(q *message.Request) bool {
	kept := uint64(0)
	lo := append([]byte{rowSession}, q.Client[:]...)
	x.read(q).Scan(lo, after(lo), func(_, value []byte) bool {
		kept += decodeSession(value).cached
		return true
	})
	return kept > x.Sessions.Cached
}

// Thousands of sessions could fill the reserve of a full disk even with short results. So the results of a key with
// many sessions may grow by SessionLimits.Cached while disks are full. Each of its sessions may then still
// have one request of up to freeOperations, which is enough to renew leases and to delete keys.
const (
	freeOperations = 8
	resultRowBytes = 256 // with the key, and without the result
)

// resultGrowth is by how much the results of a key have grown since disks are full.
type resultGrowth struct {
	bytes   int64
	askedAt int64 // the agreed time of the last call of outgrown
}

// outgrown reports whether a key has used up that allowance. The count begins with the first call, and
// again after a pause in which all its sessions would have expired.
func (x *Executor) outgrown(q *message.Request) bool {
	d := &x.state.derived
	g := d.growth[q.Client]
	if g == nil || x.state.Time > g.askedAt+x.Sessions.Expiry {
		if g = new(resultGrowth); d.growth == nil {
			d.growth = map[auth.PublicKey]*resultGrowth{}
		}
		d.growth[q.Client] = g
	}
	g.askedAt = x.state.Time
	return g.bytes > int64(x.Sessions.Cached)
}

// noteGrowth follows a request that has changed the results of its session.
func (x *Executor) noteGrowth(q *message.Request, before, after *session) {
	if g := x.state.derived.growth[q.Client]; g != nil && x.tentative == nil {
		g.bytes += after.resultBytes() - before.resultBytes()
	}
}

// resultBytes leaves out the row of the last result, which every session has.
func (s *session) resultBytes() int64 {
	return int64(s.cached + resultRowBytes*(max(s.top, s.acked+1)-(s.acked+1)))
}

package local

import (
	"bytes"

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
func (p *Policy) Growth(q *message.Request) Growth {
	x := p.x
	if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		if x.LoadsPage(q) {
			return Grows
		}
		return NoGrowth // it may be what brings a node with room
	}
	m, ok := x.Machine.(machine.Saver)
	grows, tells := false, false
	_, publishes := x.Machine.(machine.Publisher)
	var call machine.Call
	if publishes {
		call = x.NewCall(q.Keyspace, q.Client)
	}
	q.Each(func(op []byte) {
		call.Op = op
		reads := publishes && events.Handles(x.Machine, call)
		grows = grows || !reads && (!ok || m.Grows(op))
		tells = tells || reads || ok && m.Tells(op)
	})
	sessions := x.SessionsOf(q)
	many := sessions.Count() > x.Sessions.Records                              // too many to scan for each request
	if grows || tells && !many && sessions.CachedBytes() > x.Sessions.Cached { // more than one of them may keep
		return Grows
	}
	if many && p.outgrown(q) && (tells || q.Count > freeOperations || q.Number > q.Acked+1) {
		if q.Count == 0 {
			return Withdrawal
		}
		return Grows
	}
	switch rows := x.Rows(q.Keyspace); {
	case !rows.Empty():
		return NoGrowth
	case p.isDrop(q):
		return EmptyDrop
	case q.Count > 0 || x.Position().Partial:
		return Grows
	case !sessions.Opens() && q.Number <= q.Acked+freeWithdrawals:
		return NoGrowth
	}
	return Withdrawal
}

// Outcomes returns how many outcomes of transactions a request may leave. Growth does not count them.
func (p *Policy) Outcomes(q *message.Request) (count int) {
	if m, ok := p.x.Machine.(twophase.Machine); ok && !bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		q.Each(func(op []byte) {
			if m.LeavesOutcome(op) {
				count++
			}
		})
	}
	return count
}

// isDrop lets a table's empty shards be locked when the table is deleted to make room.
func (p *Policy) isDrop(q *message.Request) bool {
	m, drops := p.x.Machine.(interface{ Drops(op []byte) bool })
	drops = drops && q.Count == 1
	q.Each(func(op []byte) { drops = drops && m.Drops(op) })
	return drops
}

// Thousands of sessions could fill the reserve of a full disk even with short results. So the results of a key with
// many sessions may grow by SessionLimits.Cached while disks are full. Each of its sessions may then still
// have one request of up to freeOperations, which is enough to renew leases and to delete keys.
const freeOperations = 8

// resultGrowth is by how much the results of a key have grown since disks are full.
type resultGrowth struct {
	bytes   int64
	askedAt int64 // the agreed time of the last call of outgrown
}

// outgrown reports whether a key has used up that allowance. The count begins with the first call, and
// again after a pause in which all its sessions would have expired.
func (p *Policy) outgrown(q *message.Request) bool {
	g, now, limits := p.growth[q.Client], p.x.Position().Time, &p.x.Sessions
	if g == nil || now > g.askedAt+limits.Expiry {
		g = new(resultGrowth)
		p.growth[q.Client] = g
	}
	g.askedAt = now
	return g.bytes > int64(limits.Cached)
}

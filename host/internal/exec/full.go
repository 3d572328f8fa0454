package exec

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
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
func (x *Executor) Growth(q *pbft.Request) Growth {
	if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		if x.loadsPage(q) {
			return Grows
		}
		return NoGrowth // it may be what brings a node with room
	}
	m, ok := x.Machine.(machine.Saver)
	grows, tells := false, false
	q.Each(func(op []byte) {
		grows = grows || !ok || m.Grows(op)
		tells = tells || ok && m.Tells(op)
	})
	if grows || tells && x.hoards(q) {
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
func (x *Executor) Outcomes(q *pbft.Request) (count int) {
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
func (x *Executor) isDrop(q *pbft.Request) bool {
	m, drops := x.Machine.(interface{ Drops(op []byte) bool })
	drops = drops && q.Count == 1 && x.Has(protocol.Drops)
	q.Each(func(op []byte) { drops = drops && m.Drops(op) })
	return drops
}

// hoards reports whether the client's sessions in a keyspace keep more answers
// than one of them may.
func (x *Executor) hoards(q *pbft.Request) bool {
	if c := clientOf(x.read(q), q); c.sessions > x.Sessions.Records { // too many to scan for each request
		return uint64(c.results)*recordBytes > x.Sessions.Cached
	}
	kept := uint64(0)
	lo := append([]byte{rowSession}, q.Client[:]...)
	x.read(q).Scan(lo, after(lo), func(_, value []byte) bool {
		kept += decodeSession(value).cached
		return true
	})
	return kept > x.Sessions.Cached
}

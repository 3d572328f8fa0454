package multihost

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// This file delays some requests briefly, so that they share one slot of consensus.
//
// A notice is a vote or a decision that another group has sent for a transaction across keyspaces. It takes
// effect here once f+1 members have "stated" it, each in a Notify request of its own (stating.go). Those
// requests arrive a moment apart. If the primary proposed each at once, a notice could cost f+1 rounds of
// consensus, all but the last without effect, and clients would queue behind them. Results would be the same,
// but throughput would fall.
//
// So every member, whether primary or backup, lets Notify requests "linger" before its replica sees them:
//
//  1. It holds each Notify, and counts the members that have stated each notice.
//  2. It hands all held requests to the replica once they would have an effect: when some notice has f+1
//     statements, or when a Notify is empty, since its only purpose is to advance agreed time.
//  3. In a busy group, one that had two client requests in the last 300 ms, it keeps holding them until the
//     next client request, which needs a slot anyway. It skips this step while somebody waits for a lock.
//  4. It holds nothing for longer than 100 ms. It also releases everything when any other request arrives, when
//     a member sends a second Notify, or when a Notify arrives that a proposed batch already names.
//
// For example, in an idle group of four (f = 1), member A's Notify arrives at 0 ms and B's, with the same
// notice, at 20 ms. Both go to the replica at 20 ms, so the primary can propose them in one batch. Had B's
// never come, A's would have gone alone at 100 ms.

// lingerFor is how long a member's Notify waits for those of others, or for a client's request.
const lingerFor = second / 10

// linger holds the members' Notify requests back from a replica until f+1 have stated a notice, so that
// they share a slot. In a busy group they then wait for the next request of a client. All members get
// the requests at about the same time, so no backup blames the primary for the delay.
type linger struct {
	held      []relayed // in order; at most one of each member
	effective bool      // a notice in them has f+1 statements, or one is empty and advances agreed time
	until     timer
	requests  [2]message.Ticks // when the last but one and the last request of a client came
	stated    recentStatements
}

type relayed struct {
	from  auth.PublicKey
	frame *wire.Frame
}

func (l *linger) holds(from auth.PublicKey) bool {
	return slices.ContainsFunc(l.held, func(x relayed) bool { return x.from == from })
}

// recentStatements is a cache of the members that have stated each notice. Members batch notices differently,
// so a notice's other statements may have been ordered already. A miss delays it by at most lingerFor.
type recentStatements [256]struct {
	fingerprint uint64
	seats       quorum.Set
}

// add records that the member in a seat has stated a list of notices. It returns the highest number of members
// that have stated any one of them.
func (r *recentStatements) add(list []twophase.Notice, seat int) (most int) {
	for _, evict := range []bool{false, true} { // count the hits first, before the list's own entries can evict them
		for _, notice := range list {
			fingerprint := binary.BigEndian.Uint64(notice.Hash[:]) + uint64(notice.Kind)
			e := &r[fingerprint%uint64(len(r))]
			if evict && e.fingerprint != fingerprint {
				e.fingerprint, e.seats = fingerprint, 0
			}
			if e.fingerprint == fingerprint {
				e.seats.Add(seat)
				most = max(most, e.seats.Len())
			}
		}
	}
	return most
}

// receiveRelayed takes a request that a node, possibly this one, has submitted in its own name.
func (ex *noticeExchange) receiveRelayed(from auth.PublicKey, f *wire.Frame) {
	lingers := ex.lingers(from, f)
	ex.linger.held = append(ex.linger.held, relayed{from, f})
	if lingers {
		ex.linger.until.by(ex.clock.now + lingerFor)
	} else {
		ex.endLinger()
	}
}

// lingers counts the statements in a relayed request, and reports whether it should wait.
func (ex *noticeExchange) lingers(from auth.PublicKey, f *wire.Frame) bool {
	l, now, seat := &ex.linger, ex.clock.now, slices.Index(ex.Config.Members, from)
	if seat < 0 {
		return false
	}
	op := ex.notifyIn(f)
	if op == nil {
		return false
	}
	if len(op.List) == 0 || l.stated.add(op.List, seat) >= ex.Config.Size().Weak() { // an empty one advances agreed time
		l.effective = true
	}
	busy := l.requests[0] != 0 && now < l.requests[0]+3*lingerFor
	return (!l.effective || busy && now >= ex.contention.anyway) && !l.holds(from) &&
		!ex.Host.Plane().Misses(f.Digest()) // the batch that names it may have come first
}

// notifyIn returns the Notify with which a request begins, or nil.
func (ex *noticeExchange) notifyIn(f *wire.Frame) (notify *control.Notify) {
	m, err := message.Decode(ex.cluster, f)
	if err != nil {
		return nil
	}
	q, _ := m.Request()
	first := true
	q.Each(func(raw []byte) {
		if _, tag := control.PeekOp(raw); first && tag == control.TagNotify {
			op, _ := control.DecodeOp(ex.Group, raw) // nil if it is malformed
			notify, _ = op.(*control.Notify)
		}
		first = false
	})
	return notify
}

// receiveRequest passes a client's request to the replica, after the held requests, so that they can share its
// slot.
func (ex *noticeExchange) receiveRequest(from auth.PublicKey, f *wire.Frame) (worth bool) {
	ex.linger.requests = [2]message.Ticks{ex.linger.requests[1], ex.clock.now}
	ex.endLinger()
	return ex.Host.Receive(ex.source(from), f)
}

func (ex *noticeExchange) endLinger() {
	held := ex.linger.held
	ex.linger.held, ex.linger.effective, ex.linger.until = nil, false, timer{}
	for _, x := range held {
		ex.Host.Receive(host.Source{Replica: pbft.FromClient, Client: x.from}, x.frame)
	}
}

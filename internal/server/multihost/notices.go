package multihost

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/pbft"
)

// lazyDelay is how long a notice that ends no lock waits for others to share its message or request.
const lazyDelay = second / 10

// exchangeNotices ends a round's work on transactions across keyspaces
// (docs/internals/protocol/transactions.md). It runs far more often than the control plane, so it has its own timers.
func (n *Node) exchangeNotices() {
	for r := range n.Replicas {
		if n.noticesDue(r) <= n.clock.now {
			n.sendNotices(r)
		}
	}
	for r := range n.Replicas { // some of those went to this node's other groups
		if n.noticesDue(r) <= n.clock.now {
			n.stateNotices(r)
		}
	}
}

// noticesDue returns the tick at which a replica next needs exchangeNotices, or never.
func (n *Node) noticesDue(r *Replica) pbft.Ticks {
	p := r.Host.Plane()
	switch {
	case n.stopped || p.Retired():
		return never
	case p.HasNotices():
		return 0
	}
	return min(r.outgoing.flush.at(), r.outgoing.repeater.next.at(), r.incoming.due(p))
}

// timer is a tick, or none. The zero value is none.
type timer struct{ tickPlus1 pbft.Ticks }

func (t timer) at() pbft.Ticks { return t.tickPlus1 - 1 } // never for the zero value

// by makes the timer fire no later than a tick.
func (t *timer) by(tick pbft.Ticks) { t.tickPlus1 = min(t.at(), tick) + 1 }

// outgoing is what a replica has yet to tell other groups.
type outgoing struct {
	lazy     batches // Finished only
	flush    timer   // of lazy
	repeater repeater
}

// batches are notices by the group that gets them, each in order.
type batches map[uint64][]twophase.Notice

func (n *Node) address(to *batches, notice twophase.Notice) {
	if *to == nil {
		*to = batches{}
	}
	for _, id := range n.servers(notice.To) {
		(*to)[id] = append((*to)[id], notice)
	}
}

func (n *Node) post(r *Replica, all batches, repeat bool) {
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if g := n.dir.Group(id); g != nil {
			for list := range slices.Chunk(all[id], control.MaxNotices) {
				n.multicast(g.Seats.Members, id, &control.Notices{Sender: r.Group, Repeat: repeat, List: list})
			}
		}
	}
}

// sendNotices sends what the replica's slots have made true, and repeats what has had no effect.
func (n *Node) sendNotices(r *Replica) {
	o, now := &r.outgoing, n.clock.now
	if r.Host.Plane().HasNotices() {
		o.repeater.next.by(now + repeatPeriod)
	}
	var urgent, overdue batches
	for _, notice := range r.Host.Plane().TakeNotices() {
		r.incoming.review(notice.Reverse(), now)
		switch notice.Kind {
		case twophase.Ask: // the vote is on its way, or is kept here unless there was no room
			if now < r.incoming.askUntil {
				n.address(&overdue, notice)
			}
		case twophase.Finished:
			n.address(&o.lazy, notice)
			o.flush.by(now + lazyDelay)
		default:
			n.address(&urgent, notice)
		}
	}
	if o.flush.at() <= now {
		n.post(r, o.lazy, false)
		o.lazy, o.flush = nil, timer{}
	}
	for _, id := range slices.Sorted(maps.Keys(urgent)) {
		urgent[id] = append(urgent[id], o.lazy[id]...)
		delete(o.lazy, id)
	}
	n.post(r, urgent, false)
	if o.repeater.next.at() <= now {
		o.repeater.step(r.Host.Plane(), &n.clock, func(notice twophase.Notice) { n.address(&overdue, notice) })
	}
	n.post(r, overdue, true)
}

// servers returns the keyspace's owner and, during a move, the target, which serves before the directory says so.
func (n *Node) servers(keyspace string) []uint64 {
	owner := n.dir.Owner([]byte(keyspace))
	if m := &owner.Orders.Move; m.Undecided() && m.Source == owner.ID && m.Ranges.Has(directory.Position([]byte(keyspace))) {
		return []uint64{owner.ID, m.Target}
	}
	return []uint64{owner.ID}
}

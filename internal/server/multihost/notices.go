package multihost

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/pbft"
)

// exchangeNotices ends a round's work on transactions across keyspaces
// (docs/internals/protocol/transactions.md). It runs far more often than the control plane, so it has its own timers.
func (n *Node) exchangeNotices() {
	for r := range n.Replicas {
		r.contention.observe(r.Host.Plane().Transactions(), n.clock.now)
		n.timeCarrier(r)
		if n.exchanges(r) && n.sendingDue(r) <= n.clock.now {
			n.sendNotices(r)
		}
	}
	for r := range n.Replicas { // some of those went to this node's other groups
		if n.exchanges(r) && n.statingDue(r) <= n.clock.now {
			n.stateNotices(r)
		}
		if n.exchanges(r) && (r.linger.until.at() <= n.clock.now || n.clock.now < r.contention.anyway) {
			r.endLinger()
		}
	}
}

func (n *Node) exchanges(r *Replica) bool { return !n.stopped && !r.Host.Plane().Retired() }

// noticesDue returns the tick at which a replica next needs exchangeNotices, or never.
func (n *Node) noticesDue(r *Replica) pbft.Ticks {
	if !n.exchanges(r) {
		return never
	}
	return min(n.sendingDue(r), n.statingDue(r), r.linger.until.at())
}

func (n *Node) sendingDue(r *Replica) pbft.Ticks {
	if r.Host.Plane().HasNotices() {
		return 0
	}
	o := &r.outgoing
	return min(n.decisiveDue(r), o.finishBy.at(), o.repeater.next.at())
}

func (n *Node) decisiveDue(r *Replica) pbft.Ticks {
	if len(r.outgoing.decisive) == 0 {
		return never
	} else if r.outgoing.count >= fullBatch {
		return 0
	}
	return r.contention.allowed(r.outgoing.rate, n.clock.now)
}

// outgoing is what a replica has yet to tell other groups. None of it waits for longer than noticePace.finishDelay.
type outgoing struct {
	decisive batches // votes and decisions
	count    int     // of those
	rate     batchRate
	finished batches
	finishBy timer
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
				n.multicast(g.Seats.Members, id, &control.Notices{Sender: r.Group, Repeat: repeat, Urgent: n.clock.now < r.contention.here, List: list})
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
	var overdue batches
	for _, notice := range r.Host.Plane().TakeNotices() {
		r.review(notice.Reverse(), now)
		switch notice.Kind {
		case twophase.Ask: // the vote is on its way, or is kept here unless there was no room
			if now < r.incoming.askUntil {
				n.address(&overdue, notice)
			}
		case twophase.Finished:
			n.address(&o.finished, notice)
			o.finishBy.by(now + n.noticePace.finishDelay())
		default:
			n.address(&o.decisive, notice)
			o.count++
		}
	}
	if n.decisiveDue(r) <= now {
		for _, id := range slices.Sorted(maps.Keys(o.decisive)) {
			o.decisive[id] = append(o.decisive[id], o.finished[id]...)
			delete(o.finished, id)
		}
		n.post(r, o.decisive, false)
		o.decisive, o.count = nil, 0
		o.rate.spend(now, n.noticePace.interval())
	}
	if len(o.finished) == 0 || o.finishBy.at() <= now {
		n.post(r, o.finished, false)
		o.finished, o.finishBy = nil, timer{}
	}
	if o.repeater.next.at() <= now {
		o.repeater.step(r.Host.Plane(), &n.clock, n.noticePace, func(notice twophase.Notice) { n.address(&overdue, notice) })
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

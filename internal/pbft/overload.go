package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// longRound is the length in ticks from which a round that executes slots counts as work that all replicas have.
const longRound = 3

// overload tells a queue from a slow primary [I9].
//
// Enough client keys can keep the window full, or make every batch reach its cost limit. Requests then
// wait for any length of time under a correct primary. So a backup that has handed a request over counts slots
// instead of ticks for as long as the primary has no room, and the primary keeps to an order that bounds them:
//
//  1. The members take turns to have the requests that they have handed over begin a batch. A backup
//     hands over one batch at a time, so that is ordered within n slots of those in flight.
//  2. For W slots after a batch has reached its cost limit, the group is rationing: the primary has only one
//     slot in flight, and begins it with the client that began a batch longest ago. Backups check that
//     order, and do not count the slots that keep to it.
//
// For example, 20 keys each have 64 requests pending that each use up a batch. Another client's request
// begins one of the next 21 batches, and the primary is suspected if it serves those keys again instead.
type overload struct {
	fullTo    message.Seq   // the last slot in flight when the window was last seen full
	drainTo   message.Seq   // the slots up to this one may have been proposed before the rationing began
	rationTo  message.Seq   // the last slot of the rationing
	busyUntil message.Ticks // until then the primary may still be executing what has executed here
	roomAt    message.Ticks // from then on a primary that had no room should have proposed again
}

// CostLimitReached says that the batch of a slot has postponed requests. The host calls it before the next Step.
func (r *Replica) CostLimitReached(seq message.Seq) {
	if o := &r.overload; r.sharing.enabled {
		if seq > o.rationTo {
			o.drainTo = seq + r.p.Window
		}
		o.rationTo = seq + r.p.Window
		r.pool.quota.lends = false
	}
}

// rationing reports whether rule 2 applies to the next slot to execute.
func (r *Replica) rationing() bool { return r.exec.ordered < r.overload.rationTo }

// nextTurn returns who comes first in the primary's next batch.
func (r *Replica) nextTurn() (t turn) {
	if r.offers.enabled {
		t = turn{seq: r.log.next, rationing: r.rationing(), backups: ^(1 << r.self)}
		t.peer.Add(int(t.seq % message.Seq(r.n)))
	}
	return t
}

// dueSlot returns the slot by which a request that is handed over now should be ordered. The primary
// may be a window ahead of this replica, and have another in flight.
func (r *Replica) dueSlot() message.Seq { return r.exec.ordered + 2*r.p.Window + 2*message.Seq(r.n) }

// noteRound learns from the time between two Clocks. The primary gets as long again for the same
// slots, within the bound that applies to all work that clients choose.
func (r *Replica) noteRound(elapsed message.Ticks) {
	if o, end := &r.overload, r.now+elapsed; elapsed >= longRound && r.exec.progress == r.now {
		o.busyUntil = min(max(o.busyUntil, r.now)+2*elapsed, end+maxWork*r.p.ViewTimeout)
	}
}

// executionWork returns how much longer than this replica the others may need for the last expensive slots.
// It does not depend on the rationing, because a batch can take long without reaching its cost limit.
func (r *Replica) executionWork() message.Ticks {
	if !r.sharing.enabled {
		return 0
	}
	return max(r.overload.busyUntil, r.exec.progress) - r.exec.progress
}

// windowFull reports whether a correct primary may have to wait before it proposes the slot next.
// It does so from half of the window on, if its sync is slow.
func (r *Replica) windowFull(next message.Seq) bool {
	inFlight := next - 1 - r.exec.ordered
	return next > r.log.high() || inFlight > 0 && (r.rationing() || inFlight >= r.p.Window/2)
}

// primaryLacksRoom observes the first slot without this backup's vote, and reports whether the primary
// cannot be expected to have proposed it yet.
func (r *Replica) primaryLacksRoom(unvoted message.Seq) bool {
	o := &r.overload
	if r.windowFull(unvoted) {
		roundTrip, _ := r.monitor.roundTrip()
		o.roomAt = r.now + 2 + message.Ticks(roundTrip)
	}
	return r.now < max(o.roomAt, o.busyUntil)
}

// justifySlot marks the requests that have been handed over and that a correct primary may have put
// behind those of the slot seq, which is about to execute.
func (r *Replica) justifySlot(seq message.Seq, requests []*message.Request) {
	o, next := &r.overload, seq
	for s := r.log.peek(next); s != nil && s.voted; s = r.log.peek(next) {
		next++
	}
	if r.offers.enabled && r.windowFull(next) {
		o.fullTo = next - 1
	}
	if !r.rationing() && seq > o.fullTo {
		return
	}
	// Otherwise a key made up for each batch would always have the next turn.
	led := r.rationing() && len(requests) > 0 && (r.pool.find(requests[0]) != nil || r.judgeNow(requests[0]) == Admissible)
	for _, e := range r.pool.order {
		switch {
		case e.gone || e.due == 0:
		case seq <= o.drainTo || led && r.pool.yieldsTo(e, requests[0].Client):
			e.behind, e.due = seq, e.due+1
		case !r.rationing() && seq <= e.due:
			e.behind = seq
		}
	}
}

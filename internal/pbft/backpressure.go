package pbft

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// backpressure slows a group down while its checkpoints are behind, without costing the primary its view [I9].
//
// A primary whose log is full must stop, and backups would take that for a fault. So requests wait before
// they are admitted, as excess ones (see sharing). Such a request is neither proposed nor timed, f+1 backups
// can overrule a replica that holds it, and the primary is answerable for it once 2f+1 backups have admitted it.
// Every replica goes by its own measurements, so a slow or lying one neither brakes the group nor has an excuse.
//
//  1. The host's flow.WritePacer limits the bytes of requests. Renewals of leases are exempt.
//  2. Small requests can use up the log's slots too. In the last quarter of the log, requests are admitted only
//     together, after pauses that grow as the room shrinks. The pauses begin earlier during a slow checkpoint, so that the
//     room would last if that took as long again. If the log fills up all the same, the timers stand still.
//  3. The primary delays a slot without requests, such as a step of a compaction, by the same two rules, but for
//     less than half of the view timeout. Every slot takes such a step, so requests pause likewise and share slots.
//  4. A replica that is slower than the quorum stops executing when its write buffers are full, and catches up
//     later. Meanwhile it does not judge the primary. If it is the primary, it abdicates
//     once it has proposed nothing for half of the view timeout, or for a quarter if its checkpoint is slow.
//
// For example, a checkpoint takes 8 s while a client writes in a loop. With 128 of 512 slots left, a write waits
// for 10 ms, and with 64 left for 130 ms. At least 60 are still free when the checkpoint becomes stable.
type backpressure struct {
	store pacedStore // nil: no rule applies

	admittedAt message.Ticks // when rule 2 last let requests in
	proposedAt message.Ticks // when this replica last proposed a slot
	blockedAt  message.Ticks // when execution last waited for a checkpoint
	reviewing  bool          // the excess requests are being offered again, and the pause of rule 2 is over
	stopped    bool          // rule 4 has kept a slot from executing
}

// pacedStore is a Judge that knows how far its checkpoints are behind.
type pacedStore interface {
	Pacer() *flow.WritePacer
	// Delayed is told whenever a request has to wait.
	Delayed(*message.Request)
	// Saved returns the last slot whose writes are in the store.
	Saved() message.Seq
	// Overrun reports whether the write buffers are full, and the quorum is more than a checkpoint ahead of them.
	Overrun() bool
}

// maxSlotPause, in ticks, still lets clients renew short leases. The default log then outlasts a checkpoint of
// up to 45 s, or of 10 s if slots without requests are needed all the time.
const maxSlotPause = 100

func (r *Replica) hasBackpressure() bool { return r.backpressure.store != nil && r.sharing.enabled }

// slotPause returns the pause of rules 2 and 3. A backup counts only executed slots, because a faulty primary can propose any.
func (r *Replica) slotPause() message.Ticks {
	used := r.exec.ordered
	if r.isPrimary() {
		used = max(used, r.log.next-1)
	}
	room, half := max(r.log.high(), used+1)-used, r.p.Log/2
	pause := message.Ticks(r.backpressure.store.Pacer().Waited()) / message.Ticks(room)
	if room <= half/2 {
		pause = max(pause, message.Ticks(half*half/(room*room))-3)
	}
	if r.isDue() && !r.backpressure.store.Pacer().Open() {
		pause = max(pause, r.maxDueDelay())
	}
	return min(pause, maxSlotPause)
}

func (r *Replica) maxDueDelay() message.Ticks {
	return min(r.cfg.Params.ViewTimeout, r.p.ViewTimeout) / 3
}

// fitsPace applies rules 1 and 2 to a request, unless that is to be admitted in any case.
func (r *Replica) fitsPace(e *entry, force bool) bool {
	if !r.hasBackpressure() {
		return true
	}
	b := &r.backpressure
	hasSlot := force || b.reviewing || r.slotPause() == 0
	if !hasSlot || !b.store.Pacer().Admit(len(e.request.Frame().Raw()), force || e.renewal) {
		b.store.Delayed(e.request)
		return false
	}
	if !force { // else a faulty primary could prolong the pause for ever
		b.admittedAt = r.now
	}
	return true
}

// reviewPaced is reviewExcess, with a new chance for the requests that wait for rules 1 and 2.
func (r *Replica) reviewPaced() {
	b := &r.backpressure
	if r.hasBackpressure() {
		b.store.Pacer().Rewind()
		b.reviewing = r.now >= b.admittedAt+r.slotPause()
	}
	r.reviewExcess()
	b.reviewing = false
}

// delaysDueSlot applies rule 3.
func (r *Replica) delaysDueSlot() bool {
	return r.hasBackpressure() && r.now-r.exec.progress < min(r.slotPause(), r.maxDueDelay())
}

// stopsExecution applies rule 4 before a slot executes.
func (r *Replica) stopsExecution() bool {
	b := &r.backpressure
	b.stopped = r.hasBackpressure() && b.store.Overrun()
	return b.stopped
}

// idleSince returns since when the primary is answerable for the lack of executed slots. A request may be older
// than the timeout when the log fills up, and the primary then needs time for a slot once the log has room again.
func (r *Replica) idleSince() message.Ticks { return max(r.exec.progress, r.backpressure.blockedAt) }

// backpressureTimer applies the rest of rule 4, once a tick.
func (r *Replica) backpressureTimer() {
	if !r.hasBackpressure() {
		return
	}
	if r.awaitsCheckpoint() {
		r.backpressure.blockedAt = r.now
	}
	if r.backpressure.stopped {
		r.backpressure.stopped = false
		r.execute()
	}
	patience := r.p.ViewTimeout / 2
	if r.backpressure.store.Pacer().Waited() > 0 { // it is unlikely to end before backups find this primary slow
		patience /= 2
	}
	stalled := r.working() && r.now >= max(r.exec.progress, r.backpressure.proposedAt)+patience
	if stalled && r.awaitsOwnStore() && r.isPrimary() && r.canVote() {
		r.abdicate(message.ReasonDisk)
	}
}

// awaitsOwnStore reports whether execution waits for a checkpoint that a quorum has finished without this replica.
func (r *Replica) awaitsOwnStore() bool {
	rooted := r.checkpoints.rooted
	awaitsRoot := rooted < r.log.low && r.exec.ordered >= rooted+r.p.Log // see reach
	return r.hasBackpressure() && (r.backpressure.stopped || awaitsRoot)
}

// awaitsCheckpoint reports whether nothing can execute here before a checkpoint is done, whoever the primary is.
// A full log counts only for the longest view timeout, in case the others need a view change to reach that checkpoint.
func (r *Replica) awaitsCheckpoint() bool {
	logFull := r.hasBackpressure() && r.exec.ordered >= r.log.high() && r.now < r.exec.progress+r.p.ViewMax
	return logFull || r.awaitsOwnStore()
}

package pbft

import "github.com/tagma-db/tagma/pbft/internal/message"

// clock moves time and fires what is due. Wall time only proposes and judges
// batch times.
func (r *Replica) clock(c Clock) {
	r.wall = c.Wall
	if c.Now <= r.now {
		return
	}
	clear(r.left)
	wasBehind := r.catchesUp()
	pause, age := c.Now-r.now, r.age()
	r.now = c.Now
	if wasBehind && message.SeqOf(r.stable) <= r.ordered {
		r.indulged += min(pause, r.p.ViewTimeout) * indulgence
	} else {
		r.indulged -= min(pause, r.indulged)
	}
	r.seekProposals()
	r.fetchDue()
	r.statusDue()
	if r.joining || r.stopped {
		return
	}
	switch {
	case wasBehind:
		// What waits grows no older; but it does not grow young either, or a primary
		// that has one replica execute each slot first could keep a request for ever.
		r.start = max(r.start, r.now-min(age, r.now))
	case pause > r.timeout/2:
		// The process stood still, and nobody else is to blame for most of it;
		// but rounds that always take long must not keep a primary for ever.
		if old := age + r.timeout/4; old < r.now {
			r.start = max(r.start, r.now-old)
		}
	}
	r.dueTimer()
	r.requestTimer()
	r.paceTimer()
	r.viewTimer()
	r.quietTimer()
	if s := r.peek(r.ordered + 1); s != nil && s.proposal != nil && !s.voted {
		r.advanceAll() // a time too far ahead is judged again
	}
}

// catchesUp reports whether this replica is provably behind, and it helps to wait.
// What f+1 say that they executed may have been committed by a liar's own commit,
// which nobody can repeat: then only another view brings it.
func (r *Replica) catchesUp() bool {
	switch {
	case !r.provablyBehind():
		r.excused = 0
		return false
	case r.excused == 0 || r.progress > r.excused:
		r.excused = max(r.now, 1)
	}
	return message.SeqOf(r.stable) > r.ordered || r.now-min(r.excused, r.now) < 4*r.timeout && r.indulged < 32*r.timeout*indulgence
}

// indulgence is how much longer than the time in which statuses alone excuse this
// replica it takes until that counts no more.
const indulgence = 8

// openSlot returns the next slot to execute that has an accepted proposal. If it
// lies above a gap the primary owes what is missing: reads may wait for it.
func (r *Replica) openSlot() *slot {
	for seq := max(r.ordered, r.low) + 1; seq <= r.top && !r.over; seq++ {
		if s := r.peek(seq); s != nil && s.proposal != nil {
			return s
		}
	}
	return nil
}

// working reports whether something here waits for the group. What waits when
// the epoch is over waits for the next.
func (r *Replica) working() bool {
	return !r.over && (len(r.pending.byKey) > 0 || r.openSlot() != nil || r.overdue != 0)
}

// unsettled reports whether the state executed here is not stable yet.
func (r *Replica) unsettled() bool {
	return r.ordered > message.SeqOf(r.stable) || message.IsBare(r.stable) && r.ordered == r.stable.Seq
}

// requestTimer leaves a view whose primary lets the oldest pending request
// wait too long (docs/protocol.md section 3).
func (r *Replica) requestTimer() {
	if !r.canVote() || !r.working() {
		return
	}
	e, age := r.oldestAdmissible(), r.age()
	if age >= r.timeout/2 && e != nil && e.relayed == 0 {
		r.relay(e)
	}
	if r.catchesUp() || age < r.timeout {
		return
	}
	idle := r.now - min(max(r.progress, r.start), r.now)
	if idle >= r.timeout || e != nil && e.passed > 2 || r.skipped > 2 {
		r.leave(r.view+1, ReasonTimeout)
	}
}

// relay sends a pending request to all.
func (r *Replica) relay(e *entry) {
	e.relayed = r.now
	r.eager(ToAll, e.request.Frame())
	r.ask(ToAll)
	r.event(Event{Kind: EventRelayed, Peer: -1, View: r.view})
}

// age is how long the oldest of what waits has waited.
func (r *Replica) age() Ticks {
	if !r.working() {
		return 0
	}
	arrived := r.now
	if e := r.pending.oldest(); e != nil {
		arrived = e.arrived
	}
	if s := r.openSlot(); s != nil {
		arrived = min(arrived, s.arrived)
	}
	if r.overdue != 0 {
		arrived = min(arrived, r.overdue)
	}
	return r.now - min(max(arrived, r.start), r.now)
}

// oldestAdmissible drops what can no longer execute from the head of the
// pending requests and returns the oldest that can, also by a clock that is
// slower than this one: the primary is not to blame for what is yet to come.
func (r *Replica) oldestAdmissible() *entry {
	for {
		e := r.pending.oldest()
		if e == nil {
			return nil
		}
		switch r.judge.Judge(e.request, max(r.agreed, r.wall-r.p.TimeBound)) {
		case Admissible:
			return e
		case Executed:
			r.discard(e)
		default: // not now: it must not hold the timer
			r.discard(e)
			r.eff.Refused = append(r.eff.Refused, Refusal{e.request, Refused})
		}
	}
}

// viewTimer drives a view change on: to the view after next if the new view
// does not come in time, and its view-change again with back-off, but only
// while someone needs the view.
func (r *Replica) viewTimer() {
	if r.active || !r.needed() {
		return
	}
	if r.newViewAt != 0 && r.now-r.newViewAt >= r.timeout {
		r.leave(r.view+1, ReasonNewView)
		return
	}
	if r.change != nil && r.now >= r.resendAt {
		r.send(ToAll, r.change.frame)
		if e := r.oldestAdmissible(); e != nil {
			r.relay(e) // the others may be well in their view, and not know it
		}
		r.resendWait = min(2*r.resendWait, r.p.StatusMax)
		r.resendAt = r.now + r.resendWait
	}
}

// needed reports whether a view change under way has a purpose: something
// waits here, or f+1 others are in views as high.
func (r *Replica) needed() bool {
	if r.working() {
		return true
	}
	high := 0
	for id := range r.peers {
		if id != r.self && r.peers[id].view >= r.view {
			high++
		}
	}
	return high >= r.n.Weak()
}

// overtaken counts against the primary a slot that came within reach of
// execution after the oldest pending request was T old, and sent to the primary
// T/2 before, and without it. Under load a request may be old by the time that
// it is the oldest; only then is it sent. An open slot is pending too.
func (r *Replica) overtaken(s *slot) {
	if s != nil && s.seq <= r.fixed {
		return // its NewView chose that, not the primary
	}
	if o := r.openSlot(); o == nil {
		r.skipped = 0
	} else if s != nil && s.proposal != nil && s.arrived > max(o.arrived, r.start)+r.timeout {
		r.skipped++
	}
	e := r.pending.oldest()
	if e != nil && e.relayed != 0 && s != nil && s.proposal != nil &&
		s.ripe > max(max(e.arrived, r.start)+r.timeout, e.relayed+r.timeout/2) {
		e.passed++
	}
}

// quietTimer asks for a checkpoint of the tip once no slot came for a while,
// so that the group can fall silent.
func (r *Replica) quietTimer() {
	if !r.behind && r.unsettled() && r.rootedAt < r.ordered && r.now-r.progress >= r.p.Quiet {
		r.rootedAt = r.ordered
		r.eff.Roots = append(r.eff.Roots, r.ordered)
	}
}

// missing reports whether there is proof that something known elsewhere is
// not known here.
func (r *Replica) missing() bool {
	return r.joining || r.openSlot() != nil || r.provablyBehind() || r.wantedNew != nil ||
		!r.active && r.needed() || r.unsettled() && r.now-r.progress >= r.p.Quiet+r.p.StatusMin
}

// statusDue asks all with back-off while something is missing and nothing
// was executed for as long.
func (r *Replica) statusDue() {
	switch {
	case r.stopped || !r.missing():
		r.statusAt, r.statusGap = 0, r.p.StatusMin
	case r.progress+r.p.StatusMin > r.now && !r.joining && r.active:
		r.statusGap = r.p.StatusMin
		r.statusAt = r.progress + r.p.StatusMin
	case r.statusAt == 0:
		r.statusAt = r.now + r.statusGap
	case r.now >= r.statusAt:
		r.ask(ToAll)
		r.statusGap = min(2*r.statusGap, r.p.StatusMax)
		r.statusAt = r.now + r.statusGap
	}
}

// armed reports whether a timer runs. An idle group, up to date, has none.
func (r *Replica) armed() bool {
	if r.halted || r.stopped {
		return false
	}
	return r.working() || r.isDue() || r.missing() || len(r.store.wants) > 0 || len(r.reads.waiting) > 0 || r.unsettled()
}

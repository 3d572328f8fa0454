package pbft

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// clock moves time and fires what is due. Wall time only proposes and judges
// batch times.
func (r *Replica) clock(c Clock) {
	step := c.Wall - r.wall
	r.wall = c.Wall
	if c.Now <= r.now {
		if max(step, -step) > r.p.TimeBound {
			r.monitor.clockCorrected()
		}
		return
	}
	clear(r.pool.left)
	elapsed, inGrace, age := c.Now-r.now, r.inGrace(), message.Ticks(0)
	if r.working() {
		age = r.monitor.age(r.now, backlog{oldest: r.pool.oldest(), open: r.openSlot()})
		if r.restTicks() == 0 { // else the time was no work
			r.noteRound(elapsed)
		}
	}
	r.monitor.holdLimit(r.now-age, inGrace || !r.active)
	r.now = c.Now
	r.monitor.accountGrace(elapsed, inGrace && r.lag() == lagReported)
	r.seekProposals()
	r.offersDue()
	r.fetchDue()
	r.statusDue()
	if r.catchUp.joining || r.stopped {
		return
	}
	r.monitor.discount(r.now, elapsed, age, inGrace)
	r.act(r.monitor.checkDue(r.now, r.wall, r.judge.Due()), message.ReasonNone)
	r.backpressureTimer()
	r.requestTimer()
	r.latencyTimer()
	r.viewTimer()
	r.quietTimer()
	if s := r.log.peek(r.exec.ordered + 1); s != nil && s.proposal != nil && !s.voted {
		r.advanceAll() // a time too far ahead is judged again
	}
}

// act does what the monitor asks for; why is the reason for a suspicion.
func (r *Replica) act(do action, why message.Reason) {
	if do&actRelay != 0 {
		r.relay(r.pool.oldest(), r.eager)
	}
	switch do &^ actRelay {
	case actProbe:
		r.ask(message.ToAll)
	case actSuspect:
		r.leave(r.view+1, why)
	case actAbdicate:
		r.abdicate(message.ReasonDisk)
	}
}

// inGrace reports whether this replica is catching up or awaits a checkpoint, and so cannot judge the primary.
func (r *Replica) inGrace() bool {
	return r.monitor.inGrace(r.now, r.exec.progress, r.lag()) || r.outpaced() || r.awaitsCheckpoint()
}

// isDue reports whether agreed time is wanted to pass though nobody asks for anything.
// The primary then orders a batch without requests.
func (r *Replica) isDue() bool {
	at := r.judge.Due()
	return at != 0 && r.wall >= at
}

// openSlot returns the next slot to execute that has an accepted proposal. If it
// lies above a gap the primary owes what is missing: reads may wait for it.
func (r *Replica) openSlot() *slot {
	if r.exec.over {
		return nil
	}
	return r.log.firstProposed(r.exec.ordered)
}

// working reports whether something here waits for the group. What waits when
// the epoch is over waits for the next.
func (r *Replica) working() bool {
	return !r.exec.over && (len(r.pool.byKey) > 0 || r.openSlot() != nil || r.monitor.overdue != 0)
}

// unsettled reports whether the state executed here is not stable yet.
func (r *Replica) unsettled() bool { return !r.checkpoints.covers(r.exec.ordered) }

// requestTimer leaves a view whose primary lets the oldest pending request
// wait too long (docs/internals/protocol/view-change.md#primary-monitoring).
func (r *Replica) requestTimer() {
	if r.canVote() && r.working() {
		b := backlog{oldest: r.oldestAdmissible(), open: r.openSlot(), progress: r.idleSince(), work: r.offers.work() + r.executionWork()}
		if e := b.oldest; e != nil && e.relayed != 0 && !r.seekVouchers(e) && r.now < e.relayed+excessPatience {
			e.yielded, e.due = r.now, r.dueSlot()
		}
		r.act(r.monitor.checkTimeout(r.now, b, r.inGrace()), message.ReasonTimeout)
	}
}

// latencyTimer gives the monitor this tick's sample.
func (r *Replica) latencyTimer() {
	if !r.canVote() || !r.working() || r.inGrace() {
		return
	}
	if !r.isPrimary() {
		r.sampleRequests()
	} else if r.outrun() {
		r.monitor.sampleDisk()
	}
	r.act(r.monitor.checkLatency(r.now, r.isPrimary()), message.ReasonSlow)
}

// sampleRequests shows the monitor what is pending, unless the delay is this replica's own.
func (r *Replica) sampleRequests() {
	next := r.exec.ordered + 1
	if next > r.wal.voteLimit() || r.abstains(next) {
		return
	}
	s := r.log.peek(next)
	if s != nil && s.proposal == nil && s.vouched(r.view, r.n.Weak(), r.now) != nil {
		return // seekProposals is fetching it
	}
	for ; s != nil && (s.voted || r.preparedByOthers(s)); s = r.log.peek(next) {
		if !s.voted { // a vote would have marked them
			r.pool.markProposed(r.store.Held(message.VoteOf(s.proposal).Digest), s.seq, r.now)
		}
		next++ // what lies behind any other slot waits for the primary too
	}
	r.dropInadmissible()
	if r.onProbation() {
		r.chooseTimed(next)
	}
	for _, q := range r.monitor.sample(r.now, r.pool.order, r.pool.busy, next) {
		r.forward(q)
	}
}

// preparedByOthers reports whether a slot is prepared without this replica's vote. If it still
// cannot vote then, its own link, disk or clock is to blame: the primary has served a quorum, and
// the f+1 correct backups in it go on judging the primary. Groups without announcements keep the
// behaviour of their protocol version.
func (r *Replica) preparedByOthers(s *slot) bool {
	need := r.n.Quorum() - 1
	return r.offers.enabled && s.proposal != nil && len(s.preparesFor(*message.VoteOf(s.proposal), need)) == need
}

// outrun reports whether the others do without this replica's syncs, and most of
// the window waits for them: what is left of it is for one slot at a time.
func (r *Replica) outrun() bool {
	s := r.log.peek(r.exec.ordered)
	return r.log.next > r.wal.mark+r.p.Window*3/4 && s != nil && !s.commits[r.self].ok
}

// seekProposals fetches, once a tick, proposals for which f+1 others have voted, from
// one of them. A primary that keeps its slots from one replica after the other, and its
// own vote to itself, would make each take as long as it likes, and nobody to blame.
func (r *Replica) seekProposals() {
	for m := range r.votesWithoutProposal {
		r.store.Want(message.KindBatch, message.VoteOf(m).Digest, m.Author(), r.now-1)
	}
}

// votesWithoutProposal yields one prepare for each proposal that this backup lacks and f+1 others have voted for.
func (r *Replica) votesWithoutProposal(yield func(*message.Message) bool) {
	if r.isPrimary() || !r.canVote() {
		return
	}
	for seq := r.exec.ordered + 1; seq <= min(r.exec.ordered+r.p.Window, r.log.high()); seq++ {
		if s := r.log.peek(seq); s != nil && s.proposal == nil {
			if m := s.vouched(r.view, r.n.Weak(), r.now); m != nil && !yield(m) {
				return
			}
		}
	}
}

// relay sends a pending request to all that may lack it.
func (r *Replica) relay(e *entry, send func(to int, f *wire.Frame)) {
	e.relayed, e.due = r.now, r.dueSlot()
	r.handOver(e.request, message.ToAll, send)
	r.askAgain()
	r.event(Event{Kind: EventRelayed, Peer: -1, View: r.view})
}

// oldestAdmissible drops what can no longer execute from the head of the
// pending requests and returns the oldest that can, also by a clock that is
// slower than this one: the primary is not to blame for what is yet to come.
func (r *Replica) oldestAdmissible() *entry {
	for {
		e := r.pool.oldest()
		if e == nil || r.keepIfAdmissible(e) {
			return e
		}
	}
}

// keepIfAdmissible discards a request that a correct primary might not order, and reports whether it stays.
func (r *Replica) keepIfAdmissible(e *entry) bool {
	switch r.judge.Judge(e.request, max(r.exec.agreed, r.wall-r.p.TimeBound)) {
	case Admissible:
		return true
	case Executed:
	default: // not now: it must not hold the timer
		r.eff.Refused = append(r.eff.Refused, Refusal{e.request, message.Refused})
	}
	if r.onProbation() && e.forwarded != 0 {
		r.monitor.requestExecuted(e.request.Client) // its wait was sampled, so it gets its allowance
	}
	r.pool.discard(e)
	return false
}

// viewTimer drives a view change on: to the view after next if the new view
// does not come in time, and its view-change again with back-off, but only
// while someone needs the view.
func (r *Replica) viewTimer() {
	if r.active || !r.needed() {
		return
	}
	if r.views.timedOut(r.now, r.monitor.limit()) {
		r.leave(r.view+1, message.ReasonNewView)
		return
	}
	if r.views.resendDue(r.now) {
		r.paced(r.send)(message.ToAll, r.views.own.frame)
		if e := r.oldestAdmissible(); e != nil {
			r.relay(e, r.paced(r.eager)) // the others may be well in their view, and not know it
		}
	}
}

// viewHasLasted reports whether the present view shows that the timeout may shrink. A checkpoint that
// becomes stable during a view change or just after it is the work of an earlier view.
func (r *Replica) viewHasLasted() bool {
	return !r.pacer.enabled || r.view == 0 || r.active && r.now >= r.views.entered+2*r.monitor.timeout
}

// needed reports whether a view change under way has a purpose: something
// waits here, or f+1 others are in views as high.
func (r *Replica) needed() bool { return r.working() || r.views.peersView() >= r.view }

// quietTimer asks for a checkpoint of the tip once no slot came for a while,
// so that the group can fall silent.
func (r *Replica) quietTimer() {
	if !r.catchUp.behind && r.unsettled() && r.now-r.exec.progress >= r.p.Quiet && r.checkpoints.requestRoot(r.exec.ordered) {
		r.eff.Roots = append(r.eff.Roots, r.exec.ordered)
	}
}

// missing reports whether there is proof that something known elsewhere is
// not known here.
func (r *Replica) missing() bool {
	return r.catchUp.joining || r.openSlot() != nil || r.lag() != lagNone || r.views.wanted != nil || r.log.overrun > r.exec.ordered ||
		!r.active && r.needed() || r.unsettled() && r.now-r.exec.progress >= r.p.Quiet+r.p.StatusMin+r.pacer.votingTime()
}

// statusDue asks all with back-off while something is missing and nothing
// was executed for as long.
func (r *Replica) statusDue() {
	switch {
	case r.stopped || !r.missing():
		r.catchUp.resetBackoff()
	case r.exec.progress+r.p.StatusMin > r.now && !r.catchUp.joining && r.active:
		r.catchUp.askAfter(r.exec.progress)
	case r.mayBeQueued(r.openSlot()):
	case r.catchUp.askDue(r.now):
		r.askAgain()
	}
}

// mayBeQueued reports whether all that is missing may be the votes for a slot, and those are on their way or wait for a CPU.
func (r *Replica) mayBeQueued(s *slot) bool {
	return s != nil && r.now < s.arrived+max(r.queueingTime(), r.pacer.votingTime()) && s.seq == r.exec.ordered+1 && r.canVote()
}

// armed reports whether a timer runs. An idle group, up to date, has none.
func (r *Replica) armed() bool {
	if r.halted || r.stopped {
		return false
	}
	return r.working() || r.needsTicks() || r.unsettled()
}

// needsTicks reports whether a timer runs, other than those of the quiet checkpoint and of held renewals.
func (r *Replica) needsTicks() bool {
	return r.working() && r.restTicks() == 0 || r.isDue() || r.missing() || r.store.Usage().Wants > 0 || len(r.offers.order) > 0 || len(r.reads.waiting) > 0
}

// ClockDue returns in how many ticks the Clock that Effects.Wake asks for is needed, unless other
// input comes first. That is more than one if the replica only waits to checkpoint its last slot, or for renewals.
// It is always one before EnableAnnouncements.
func (r *Replica) ClockDue() message.Ticks {
	due := r.exec.progress + r.p.Quiet
	if rest := r.restTicks(); rest > 0 && (r.now+rest < due || !r.unsettled()) {
		due = r.now + rest
	}
	if !r.pacer.enabled || due <= r.now || r.needsTicks() {
		return 1
	}
	for range r.votesWithoutProposal {
		return 1 // for seekProposals
	}
	return due - r.now
}

// SetViewTimeout replaces Params.ViewTimeout. Replicas need not do so at the same moment.
// A timeout that view changes have doubled is not shortened.
func (r *Replica) SetViewTimeout(timeout message.Ticks) {
	if r.monitor.timeout == r.p.ViewTimeout || r.monitor.timeout < timeout {
		r.monitor.timeout = timeout
	}
	r.p.ViewTimeout, r.p.ViewMax = timeout, max(r.cfg.Params.ViewMax, timeout)
}

// SetCopying says whether the members are copying bulk data other than requests, which can queue
// on the primary's link. The latency monitor allows 250 ms for that; the request timer does not
// change. It must follow from agreed state, or a slow primary could cause it.
func (r *Replica) SetCopying(copying bool) { r.monitor.copying = copying }

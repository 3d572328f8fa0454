package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// onRequest takes in a request from its client, or relayed by a replica, or
// fetched as the body of a batch.
func (r *Replica) onRequest(from int, q *message.Request) {
	r.noteLateness(from, q)
	proposed, had := r.isProposed(q), r.store.Request(q.Frame().Digest()) != nil
	wanted := r.store.AddRequest(q)
	r.recheck = r.recheck || wanted
	pulled := from >= 0 && r.offers.takePulled(q.Frame(), from, r.cfg.Members[from], r.now, 2*r.p.ViewTimeout) && !r.isUnasked(from, q)
	if from >= 0 && !pulled && !wanted && r.isPrimary() && had {
		r.proposePromptly()
	}
	rival := r.pool.find(q)
	if rival != nil && from >= 0 && !wanted && r.displaces(from, q, rival) {
		r.pool.discard(rival)
	} else if rival != nil {
		if from >= 0 && !pulled {
			r.onRelayedAgain(from, q, rival)
		}
		return
	}
	if from >= 0 && wanted {
		return // a body: pending through its pre-prepare
	}
	if pulled {
		from = FromClient // nobody has relayed it, so it gets no reserved place
	}
	switch r.judgeNow(q) {
	case Executed:
		return // the host has answered it
	case NotNow:
		r.eff.Refused = append(r.eff.Refused, Refusal{q, message.Refused})
		return
	}
	if !r.pool.admits(q, from, r.isPrimary()) {
		r.pool.refused(q.Client)
		r.eff.Refused = append(r.eff.Refused, Refusal{q, message.Busy})
		return
	}
	e := r.pool.add(q, r.now, from)
	e.fit, e.proposed, e.at, e.wall = r.exec.ordered+1, wanted && proposed, ^message.Seq(0), r.wall
	if from >= 0 {
		e.by.Add(from)
		e.sentBy.Add(from)
	}
	e.renewal = r.sharing.enabled && r.pool.isRenewal(q)
	e.held = from < 0 && r.isPrimary() && r.mayHold(e)
	r.store.KeepRequest(q)
	if r.fitsShare(e, wanted) {
		r.offerRequest(e, wanted || from >= 0 && r.isPrimary())
	} else {
		r.holdExcess(e)
	}
	r.succeed(e, rival)
}

// isProposed reports whether a proposal that has yet to execute waits for a request. It is one
// of the present view, because no want outlasts its view.
func (r *Replica) isProposed(q *message.Request) bool {
	return r.store.WantedFor(q.Frame().Digest()) > max(r.exec.ordered, r.log.low)
}

// judgeNow asks the host whether a request could execute in the next batch.
func (r *Replica) judgeNow(q *message.Request) Admission {
	return r.judge.Judge(q, max(r.exec.agreed, r.wall))
}

// propose orders what is pending: one batch with all that arrived while the
// window had no room. A lone request never waits.
func (r *Replica) propose() {
	if !r.isPrimary() || !r.canVote() || r.exec.over {
		return
	}
	for r.log.next <= r.exec.ordered+r.p.Window && r.log.next <= r.log.high() {
		if r.log.next > r.wal.voteLimit() {
			r.wal.requestSync(r.eff)
			return
		}
		if r.log.next > r.exec.ordered+1 && r.log.next > r.wal.mark+r.p.Window/2 {
			return // a slow sync: what is left of the window is for fuller batches
		}
		if r.abstains(r.log.next) {
			return // the abdication is on its way
		}
		if r.holdsRequests() || r.delaysBatch() || r.rationing() && r.log.next > r.exec.ordered+1 {
			return
		}
		now := max(r.wall, r.exec.agreed)
		var stale []*entry
		var unfit map[*entry]bool // judged in vain
		picked := r.pool.pick(r.p.BatchCount, r.p.BatchSize, r.nextTurn(), func(e *entry) bool {
			if e.waiting {
				return false
			}
			if e.fit == r.exec.ordered+1 || unfit[e] {
				return !unfit[e]
			}
			a := r.judge.Judge(e.request, now)
			if a == Admissible {
				return true
			}
			if a == Executed {
				stale = append(stale, e)
			}
			if unfit == nil {
				unfit = map[*entry]bool{}
			}
			unfit[e] = true
			return false
		})
		for _, e := range stale {
			r.pool.discard(e)
		}
		if len(picked) == 0 && !r.needsEmptySlot() {
			return
		}
		b := &message.Batch{Time: r.wall} // agreed time stands still where clocks were set back
		for _, e := range picked {
			b.Requests = append(b.Requests, e.request.Frame().Digest())
		}
		r.proposeBatch(b)
	}
}

// needsEmptySlot reports whether the primary should propose a batch without requests.
func (r *Replica) needsEmptySlot() bool {
	if r.log.next > r.exec.ordered+1 {
		return false
	}
	return (r.isDue() && !r.delaysDueSlot()) || r.owesHeartbeat()
}

func (r *Replica) proposeBatch(b *message.Batch) {
	f := wire.Encode(message.Header(r.cfg, message.KindBatch, wire.NoAuthor), message.Encode(b))
	r.store.AddBatch(f, b)
	r.log.offClock = 0 // whose clock it was is for the others to say
	v := message.Vote{View: r.view, Seq: r.log.next, Digest: f.Digest()}
	m := message.New(r.signed(message.KindPrePrepare, message.Encode(v)), &v)
	r.log.next++
	r.backpressure.proposedAt = r.now
	s := r.log.accept(m, r.now)
	s.voted, s.own = true, m
	r.eager(message.ToAll, f)
	r.eager(message.ToAll, m.Frame)
	whole := r.store.Batch(v.Digest)
	for _, q := range whole.Bodies {
		for id := range r.cfg.Members { // a backup may have fetched it before, when it had no room for it
			r.pacer.forget(id, q.Frame().Digest())
		}
		if r.pool.late[q.Client] && r.offers.holders(q.Frame().Digest()).Len() < r.n.Quorum() { // else every slot waits until its bodies are fetched
			r.eager(message.ToAll, q.Frame())
		}
	}
	r.wal.logBatch(r.eff, whole)
	r.wal.logVote(r.eff, m, v.Seq)
	r.advance(s)
}

// onPrePrepare accepts at most one digest per (view, seq) [PBFT99 §4.2].
func (r *Replica) onPrePrepare(m *message.Message, v *message.Vote) {
	switch {
	case v.View < r.view:
		r.ignore(m, message.ReasonOldView)
		return
	case v.View > r.view || !r.active:
		s := r.log.slot(v.Seq)
		if s.future == nil || message.VoteOf(s.future).View < v.View {
			s.future = m
		}
		return
	case v.Digest.IsZero():
		r.ignore(m, message.ReasonNull)
		return
	}
	s := r.log.slot(v.Seq)
	if s.proposal != nil {
		if have := message.VoteOf(s.proposal); *have == *v {
			r.ignore(m, message.ReasonDuplicate)
		} else {
			r.accuse(message.Equivocation(m.Author(), s.proposal.Frame, m.Frame))
			r.leave(r.view+1, message.ReasonEquivocation)
		}
		return
	}
	r.log.accept(m, r.now).wall = r.wall
	r.store.Named(v.Digest)
	r.fetchDuringProbation(v.Digest)
	for _, p := range s.prepares {
		if p != nil {
			r.crossCheck(s, p)
		}
	}
	r.advance(s)
}

func (r *Replica) onPrepare(m *message.Message, v *message.Vote) {
	s := r.log.slot(v.Seq)
	if have := s.prepareBy(m.Author()); have != nil {
		old := message.VoteOf(have)
		switch {
		case old.View == v.View && old.Digest != v.Digest:
			r.accuse(message.Equivocation(m.Author(), have.Frame, m.Frame))
			return
		case old.View >= v.View:
			r.ignore(m, message.ReasonDuplicate)
			return
		}
	}
	if v.View < r.view {
		r.ignore(m, message.ReasonOldView)
		return
	}
	s.prepares[m.Author()] = m
	r.crossCheck(s, m)
	r.advance(s)
}

// crossCheck exposes a prepare that contradicts the accepted pre-prepare: its
// author lies, or the primary does.
func (r *Replica) crossCheck(s *slot, m *message.Message) {
	v := message.VoteOf(m)
	if r.active && v.View == r.view && s.proposal != nil && message.VoteOf(s.proposal).Digest != v.Digest {
		r.expose(m, s.proposal)
	}
}

// expose sends all others two votes that do not go together, so that who
// holds a different vote by one of their authors has evidence. Once per
// author and view, and with a vote history once per stable checkpoint: it is bounded.
func (r *Replica) expose(m, proposal *message.Message) {
	if !r.wal.viewDurable() { // an own NewView must not leak before it is durable (D2)
		return
	}
	if again := r.history.renew(exposure{m, proposal, r.log.low}); !r.log.exposeOnce(m.Author(), r.view) && !again {
		return
	}
	r.eager(message.ToAll, proposal.Frame)
	r.eager(message.ToAll, m.Frame)
}

func (r *Replica) onCommit(m *message.Message, v *message.Vote) {
	s := r.log.slot(v.Seq)
	if !s.addCommit(m.Author(), *v) {
		r.ignore(m, message.ReasonDuplicate)
		return
	}
	r.advance(s)
}

// advance takes a slot as far as what is known of it allows.
func (r *Replica) advance(s *slot) {
	r.tryVote(s)
	r.tryPrepare(s)
	r.tryCommit(s)
}

// tryVote sends this backup's prepare once it holds every body and the time
// is acceptable; nothing else decides (docs/internals/protocol/normal-case.md).
func (r *Replica) tryVote(s *slot) {
	if s.proposal == nil || s.voted || r.isPrimary() || !r.canVote() {
		return
	}
	if s.seq > r.wal.voteLimit() {
		r.wal.requestSync(r.eff) // held back by D + W
		return
	}
	if !r.catchUp.behind && s.seq > max(r.log.fixed, r.exec.ordered+2*r.p.Window) && s.seq > r.catchUp.witnessed()+2*r.p.Window {
		return // no correct primary is so far ahead: deliver and onStatus have it looked at again
	}
	if !r.mayFetch(s) {
		return
	}
	v := *message.VoteOf(s.proposal)
	b := r.store.Need(v.Digest, s.seq, s.proposal.Author(), r.now, r.now+1) // most bodies are on their way from the client
	if r.store.Bad(v.Digest) {
		r.badBatch(s, r.store.Oversized(v.Digest)...)
		return
	}
	if b == nil || r.abstains(s.seq) {
		return
	}
	if s.seq > r.log.fixed && (b.Time > r.wall+r.p.TimeBound || b.Time < r.wall-r.p.TimeBound && !r.onlyLate(s, b)) {
		if r.log.offClock != s.seq {
			r.log.offClock = s.seq
			r.event(Event{Kind: EventIgnored, Reason: message.ReasonTime, Peer: s.proposal.Author(), Seq: s.seq, Of: message.KindPrePrepare})
		}
		return // judged again as the clock moves
	}
	r.log.offClock = 0
	if s.seq > r.exec.ordered { // else they were postponed there
		r.pool.markProposed(b.Bodies, s.seq, r.now)
	}
	m := message.New(r.signed(message.KindPrepare, message.Encode(v)), &v)
	s.voted, s.own, s.ripe = true, m, r.now
	s.prepares[r.self] = m
	r.wal.logBatch(r.eff, b)
	r.wal.logVote(r.eff, m, s.seq)
	r.eager(message.ToAll, m.Frame)
}

// maxBodyDelay is for how many timeouts a pre-prepare excuses its batch's time. Otherwise a primary
// could propose a whole log of batches at once, and hold agreed time back by releasing them slowly.
const maxBodyDelay = 8

// onlyLate reports whether a batch's time was within the bound when all its requests were known
// to exist. It may then have waited in a queue, and still dates no request more than the bound
// before it was sent, which is what leases rely on.
func (r *Replica) onlyLate(s *slot, b *content.Batch) bool {
	tooOld := func(wall int64) bool { return wall == 0 || b.Time < wall-r.p.TimeBound } // 0: before the first Clock
	proposedInTime := !tooOld(s.wall) && r.now <= s.arrived+maxBodyDelay*r.monitor.limit()
	return r.pacer.enabled && (proposedInTime || len(b.Bodies) > 0 && !slices.ContainsFunc(b.Bodies, func(q *message.Request) bool {
		e := r.pool.find(q)
		return e == nil || e.request.Frame().Digest() != q.Frame().Digest() || tooOld(e.wall)
	}))
}

// tryPrepare forms the prepared certificate of the present view: the
// pre-prepare and q−1 prepares of distinct backups. Then, once it and the
// bodies are durable, the commit leaves (D1).
func (r *Replica) tryPrepare(s *slot) {
	if s.proposal == nil || s.certain || !r.active || r.stopped || r.catchUp.joining || s.seq > r.wal.voteLimit() {
		return // the last: as for votes, the log waits for the disk
	}
	v := *message.VoteOf(s.proposal)
	need := r.n.Quorum() - 1
	frames := s.preparesFor(v, need)
	if len(frames) < need {
		return
	}
	s.fetching = true
	b := r.store.Need(v.Digest, s.seq, s.proposal.Author(), r.now, r.now)
	if b == nil {
		return
	}
	r.log.certify(s, message.NewPrepared(v, s.proposal.Frame, frames))
	r.wal.logBatch(r.eff, b)
	r.wal.logPrepared(r.eff, s.cert)
	r.event(Event{Kind: EventPrepared, Peer: -1, View: v.View, Seq: v.Seq, Digest: v.Digest})
	f := wire.Encode(message.Header(r.cfg, message.KindCommit, r.self), message.Encode(v))
	r.send(message.ToAll, f)
	r.wal.awaitCommit(r.eff, &v)
}

// tryCommit looks for q commits of one (view, digest); they commit the slot
// even where it is not prepared.
func (r *Replica) tryCommit(s *slot) {
	if v := s.commit(r.n.Quorum()); v != nil {
		r.event(Event{Kind: EventCommitted, Peer: -1, View: v.View, Seq: s.seq, Digest: s.digest})
		r.execute()
	}
}

// onSynced learns that records are durable: D rises, own commits count, and
// what waited may go on.
func (r *Replica) onSynced(records uint64) {
	if records <= r.wal.synced {
		return
	}
	wasHeld, mark := !r.wal.viewDurable(), r.wal.mark
	r.wal.onSynced(records, func(own message.Vote) {
		if own.Seq > r.log.low {
			s := r.log.slot(own.Seq)
			s.addCommit(r.self, own)
			r.tryCommit(s)
		}
	})
	r.execute()
	if r.wal.mark > mark || wasHeld && r.wal.viewDurable() {
		r.advanceAll()
	}
	r.tryNewView()
}

// advanceAll looks again at every open slot.
func (r *Replica) advanceAll() {
	view := r.view
	for seq := r.log.firstUnclosed(); seq <= r.log.last && r.view == view; seq++ {
		if s := r.log.peek(seq); s != nil {
			r.advance(s)
		}
	}
	r.execute()
}

// abstains reports whether this replica may have voted at seq in the present
// view before a restart, without knowing how (D3).
func (r *Replica) abstains(seq message.Seq) bool {
	if !r.wal.mayHaveVoted(r.view, seq) {
		return false
	}
	s := r.log.peek(seq)
	return s == nil || !s.voted
}

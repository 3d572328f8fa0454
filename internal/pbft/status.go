package pbft

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// ask sends a Status that wants an answer.
func (r *Replica) ask(to int) {
	r.pacer.asked(r.now, to)
	s := r.standing()
	s.Ask, s.Base = true, r.exec.ordered
	if r.catchUp.joining {
		s.Counter = r.catchUp.counter // and remind me of what I signed
	}
	r.eager(to, wire.Encode(message.Header(r.cfg, message.KindStatus, r.self), message.Encode(s)))
}

func (r *Replica) standing() *message.Status {
	s := &message.Status{View: r.view, Active: r.active, Stable: r.checkpoints.stableSeq(), Executed: r.exec.ordered, History: r.exec.history, Full: r.judge.Full()}
	if message.IsBare(r.checkpoints.stable) {
		s.Stable-- // its certificate is wanted
	}
	return s
}

// Crowded reports whether f+1 replicas say that their disks are full. One of them is
// correct; the others may soon be too few for a quorum.
func (r *Replica) Crowded() bool {
	full := 0
	for i := range r.catchUp.peers {
		if r.catchUp.peers[i].full || i == r.self && r.judge.Full() {
			full++
		}
	}
	return full >= r.n.Weak()
}

// onStatus learns where another replica stands, and answers it.
func (r *Replica) onStatus(from int, s *message.Status) {
	if s.View > r.view && s.View-r.view > maxViewJump {
		r.event(Event{Kind: EventIgnored, Reason: message.ReasonFarView, Peer: from, Of: message.KindStatus})
		return
	}
	if r.catchUp.observe(from, s) && s.Executed > r.exec.ordered {
		r.recheck = true // what is so far ahead may be voted for now
	}
	r.views.observe(from, s.View)
	r.pacer.observe(r.now, from, s)
	if !s.Ask {
		r.monitor.statusAnswered(r.now, from)
		r.noteUpToDate(from, s)
		r.tryJoined()
	}
	if s.Ask && r.allowed(r.admission.status(r.now, from), from, message.KindStatus) {
		r.answer(from, s)
		r.divergence.started(from, s.Counter, r.wall)
	}
	before := r.exec.ordered
	r.execute()
	if r.exec.ordered > before {
		if r.lag() != lagNone {
			r.ask(message.ToAll)
		}
	} else if stable := r.checkpoints.stableSeq(); r.catchUp.giveUpReplay(r.now, r.pacer.distance, r.exec.ordered, stable) {
		r.event(Event{Kind: EventBehind, Peer: -1, Seq: stable})
		r.transfer()
	}
	r.join()
	r.readmit(from, s)
}

// tryJoined ends the status round after a start: q answers are in, one's own
// counted, so that a correct one speaks for every vote that counted (D6).
func (r *Replica) tryJoined() {
	if !r.catchUp.finishJoining() {
		return
	}
	r.monitor.restart(r.now)
	r.views.entered = r.now
	r.divergence.started(r.self, r.catchUp.counter, r.wall)
	r.event(Event{Kind: EventJoined, Peer: -1, View: r.view, Seq: r.exec.ordered})
	if r.views.own != nil && !r.active {
		r.send(message.ToAll, r.views.own.frame)
	}
	r.join()
	if r.isPrimary() && r.active && r.wal.mayHaveVoted(r.view, r.exec.ordered+1) {
		r.abdicate(message.ReasonRestart)
	}
	r.tryAccept()
	r.countChanges()
	r.tryNewView()
	r.advanceAll()
}

// answer sends a replica what it lacks, what it signed itself, and then
// where this one stands.
func (r *Replica) answer(to int, s *message.Status) {
	if s.Counter != 0 {
		r.remind(to)
	}
	switch {
	case r.active && r.views.newView != nil && (s.View < r.view || s.View == r.view && !s.Active):
		r.paced(r.repairSynced)(to, r.views.newView.Frame)
	case !r.active && r.views.own != nil && s.View <= r.view:
		r.paced(r.repairSynced)(to, r.views.own.frame)
	}
	if r.checkpoints.stableSeq() > s.Stable {
		for _, f := range r.allDue(to, r.checkpoints.stable.Frames()...) { // one may be this replica's own
			r.send(to, f)
		}
	}
	if seq, own := r.checkpoints.newest(r.self); seq > s.Stable && r.due(to, own) {
		r.send(to, own)
	}
	a := r.standing()
	a.Counter, a.Base = s.Counter, s.Executed
	for seq := s.Executed + 1; seq <= r.exec.ordered && len(a.Claims) < message.MaxClaims; seq++ {
		d := r.store.Executed(seq)
		if d == nil {
			break
		}
		a.Claims = append(a.Claims, d.Digest)
	}
	if len(a.Claims) == 0 && r.exec.ordered > s.Executed {
		a.Base = r.exec.ordered // no longer kept here
	}
	r.resend(to, s, s.Executed)
	if r.pacer.enabled && s.Stable > s.Executed {
		// The peer votes above its checkpoint while it fetches that state, and beside a liar its votes are needed [I9].
		r.resend(to, s, max(s.Stable, r.exec.ordered))
	}
	r.eager(to, wire.Encode(message.Header(r.cfg, message.KindStatus, r.self), message.Encode(a)))
}

// remind sends a replica the newest frames of its own that are held here.
func (r *Replica) remind(to int) {
	if c := r.views.latest[to]; c != nil {
		r.repair(to, c.frame)
	}
	if _, f := r.checkpoints.newest(to); f != nil {
		r.eager(to, f)
	}
	if m := r.log.newestVoteBy(to); m != nil {
		r.eager(to, m.Frame)
	}
}

// resend repeats to a replica of the same view what it may have missed of
// the slots above base: the proposal, the certificate or one's own
// vote, and one's own durable commit.
func (r *Replica) resend(to int, s *message.Status, base message.Seq) {
	repair, roundTrip := r.paced(r.repair), r.pacer.roundTrip(r.now, to)
	for seq := base + 1; seq <= base+r.p.Window; seq++ {
		if r.pacer.enabled && seq > s.Stable+r.p.Log {
			return // the peer would drop them, and the pacer would then hold back the next copy
		}
		x := r.log.peek(seq)
		if x == nil || seq > r.log.high() || r.now < x.arrived+roundTrip { // the last: the request has crossed the originals
			continue
		}
		if r.now < x.arrived+r.queueingTime() && r.pacer.unbrokenSince(to, x.arrived) {
			continue
		}
		if r.active && r.wal.viewDurable() && s.View == r.view && x.proposal != nil && seq > r.log.low {
			if b := r.store.Find(message.VoteOf(x.proposal).Digest); b != nil && r.isPrimary() {
				repair(to, b.Frame)
			}
			repair(to, x.proposal.Frame)
			if x.certain {
				for _, f := range message.PreparesOf(x.cert) {
					if int(f.Author) != to {
						repair(to, f)
					}
				}
			} else if x.own != nil && !r.isPrimary() {
				repair(to, x.own.Frame)
			}
		}
		if c := x.commits[r.self]; c.ok {
			repair(to, wire.Encode(message.Header(r.cfg, message.KindCommit, r.self), message.Encode(c.vote)))
		}
	}
}

func (r *Replica) lag() lag { return r.catchUp.lag(r.exec.ordered, r.checkpoints.stableSeq()) }

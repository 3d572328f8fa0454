package pbft

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// maxViewJump is how far above this replica's view that of a peer may be.
const maxViewJump = 1 << 32

// abdicate leaves one's own view as its primary: everyone follows at once
// and no time-out doubles.
func (r *Replica) abdicate(why message.Reason) { r.leave(r.view+1, why) }

// leave stops voting in the present view and asks for view to (docs/internals/protocol/view-change.md).
// Executing what others commit goes on.
func (r *Replica) leave(to message.View, why message.Reason) {
	if to <= r.view || r.stopped || r.catchUp.joining {
		return
	}
	r.monitor.viewLeft(r.now, why)
	r.event(Event{Kind: EventLeft, Reason: why, Peer: -1, View: to})
	r.view, r.active = to, false
	c := &message.ViewChange{View: to, Stable: r.checkpoints.stable}
	r.log.leaveView(c)
	f := r.signed(message.KindViewChange, message.Encode(c))
	r.views.begin(&change{ViewChange: c, frame: f, author: r.self}, r.now)
	r.wal.logView(r.eff, to, f)
	r.eff.Sync = true
	r.send(message.ToAll, f)
	r.noteBroadcast(f)
	r.sweep()
	r.countChanges()
}

// onViewChange keeps the newest view-change of each replica.
func (r *Replica) onViewChange(m *message.Message, c *message.ViewChange) {
	author := m.Author()
	x := &change{ViewChange: c, frame: m.Frame, author: author}
	if r.wantsChange(m.Frame.Digest()) { // also one of a far view: else it would be wanted for ever
		r.views.fetched = append(r.views.fetched, x)
		r.store.DropWant(message.KindViewChange, m.Frame.Digest())
		r.tryAccept()
	}
	if c.View > r.view && c.View-r.view > maxViewJump {
		r.ignore(m, message.ReasonFarView)
		return
	}
	if have := r.views.latest[author]; have != nil {
		if have.View == c.View && have.frame.Digest() != m.Frame.Digest() {
			r.accuse(message.Equivocation(author, have.frame, m.Frame))
			return
		}
		if have.View >= c.View {
			r.ignore(m, message.ReasonDuplicate)
			return
		}
	}
	r.views.latest[author] = x
	r.views.observe(author, c.View)
	if message.SeqOf(c.Stable) > r.checkpoints.stableSeq() {
		r.adopt(c.Stable)
	}
	r.join()
	r.countChanges()
	r.tryNewView()
}

// join follows the primary out of its own view, and f+1 others into a higher
// one: one of them is correct.
func (r *Replica) join() {
	if c := r.views.latest[r.cfg.Primary(r.view)]; r.active && c != nil && c.View > r.view {
		r.leave(r.view+1, message.ReasonAbdication)
	}
	r.leave(r.views.peersView(), message.ReasonJoin)
}

// readmit gives up one's own view, as its primary, for a replica that says that
// it is in a higher one: if it left alone, it may vote only in a new one. A liar can say
// the same, so each peer's requests back off. Groups without announcements keep their behaviour.
func (r *Replica) readmit(from int, s *message.Status) {
	if s.View > r.view && r.isPrimary() && r.canVote() && r.views.mayReadmit(from, r.now) {
		if r.pacer.enabled {
			r.views.readmitted(from, r.now)
		}
		r.abdicate(message.ReasonAlone)
	}
}

// countChanges starts the timer for the NewView, if a quorum waits for one.
func (r *Replica) countChanges() {
	if !r.active {
		r.views.startTimer(r.view, r.now, r.isComplete)
	}
}

// isComplete reports whether the content of every certificate above the stable
// checkpoint is held, and fetches what is not: below it nobody need have it.
func (r *Replica) isComplete(c *change) bool {
	if c.complete {
		return true
	}
	c.complete = true
	for i := range c.Prepared {
		if c.Prepared[i].Seq > r.checkpoints.stableSeq() && r.content(c.Prepared[i].Digest, c.author) == nil {
			c.complete = false
		}
	}
	return c.complete
}

// wantsChange reports whether a NewView waits for this view-change.
func (r *Replica) wantsChange(d wire.Digest) bool {
	return r.views.wanted != nil && r.store.Wants(message.KindViewChange, d)
}

// choose derives the new view's stable checkpoint and slots from exactly q view-changes.
func choose(changes []*change, view message.View) (*message.Stable, []message.Vote) {
	bodies := make([]*message.ViewChange, len(changes))
	for i, c := range changes {
		bodies[i] = c.ViewChange
	}
	return message.Choose(bodies, view)
}

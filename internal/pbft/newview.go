package pbft

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// tryNewView starts the view as its primary, from exactly q complete
// view-changes, its own among them: once per view, ever (D2).
func (r *Replica) tryNewView() {
	if r.active || !r.isPrimary() || r.stopped || r.catchUp.joining {
		return
	}
	used := r.views.quorumFor(r.view, r.isComplete)
	if used == nil {
		return
	}
	stable, picks := choose(used, r.view)
	v := &message.NewView{View: r.view}
	frames := make([]*wire.Frame, 0, len(picks))
	for i := range picks {
		f := r.signed(message.KindPrePrepare, message.Encode(picks[i]))
		frames = append(frames, f)
		v.Proposals = append(v.Proposals, message.New(f, &picks[i]))
	}
	for _, c := range used {
		v.Changes = append(v.Changes, message.ChangeRef{Author: c.author, Digest: c.frame.Digest()})
	}
	m := message.New(r.signed(message.KindNewView, message.EncodeNewView(r.view, v.Changes, frames)), v)
	r.enter(m, v, used, stable)
	r.send(message.ToAll, m.Frame)
	r.noteBroadcast(m.Frame)
}

// onNewView fetches the view-changes that a NewView names, checks it against
// them, and enters the view, or moves on.
func (r *Replica) onNewView(m *message.Message, v *message.NewView) {
	r.admission.newViewVerified(r.now, m.Author())
	switch {
	case v.View < r.view || v.View == r.view && r.active:
		r.ignore(m, message.ReasonOldView)
		return
	case v.View-r.view > maxViewJump:
		r.ignore(m, message.ReasonFarView)
		return
	case r.views.wanted != nil && message.NewViewOf(r.views.wanted).View <= v.View: // a higher one may be a fable
		if have := r.views.wanted; message.NewViewOf(have).View == v.View && have.Frame.Digest() != m.Frame.Digest() {
			r.accuse(message.Equivocation(m.Author(), have.Frame, m.Frame))
		}
		return
	}
	r.views.observe(m.Author(), v.View)
	r.dropWanted()
	r.views.wanted = m
	r.tryAccept()
}

// tryAccept goes on with the wanted NewView once its view-changes are held.
func (r *Replica) tryAccept() {
	if r.views.wanted == nil || r.stopped || r.catchUp.joining {
		return
	}
	m, v := r.views.wanted, message.NewViewOf(r.views.wanted)
	used := make([]*change, 0, len(v.Changes))
	for _, ref := range v.Changes {
		c := r.views.find(ref.Digest)
		if c == nil {
			r.store.Want(message.KindViewChange, ref.Digest, m.Author(), r.now)
			continue
		}
		if c.author != ref.Author || c.View != v.View {
			r.refuse(m, v, []*change{c})
			return
		}
		used = append(used, c)
	}
	if len(used) < len(v.Changes) {
		return
	}
	stable, picks := choose(used, v.View)
	if !message.Names(v, m.Author()) {
		r.refuse(m, v, nil)
		return
	}
	if !message.Follows(v, picks) {
		r.refuse(m, v, used)
		return
	}
	if v.View > r.view { // a jump: the view is synced before anything of it
		r.view, r.views.own = v.View, nil
		r.wal.logView(r.eff, v.View, nil)
		r.log.forgetView()
		r.monitor.viewLeft(r.now, message.ReasonNone)
	}
	r.enter(m, v, used, stable)
}

// dropWanted forgets the wanted NewView and what was fetched for it alone.
func (r *Replica) dropWanted() {
	for _, ref := range r.views.wantedRefs() {
		r.store.DropWant(message.KindViewChange, ref.Digest)
	}
	r.views.wanted, r.views.fetched = nil, nil
}

// refuse moves on from a primary whose NewView does not follow from the
// view-changes that show it.
func (r *Replica) refuse(m *message.Message, v *message.NewView, shown []*change) {
	frames := []*wire.Frame{m.Frame}
	for _, c := range shown {
		frames = append(frames, c.frame)
	}
	r.accuse(&message.Evidence{Charge: message.ChargeNewView, Culprit: m.Author(), Frames: frames})
	r.dropWanted()
	if v.View == r.view && !r.active { // else nobody here waits for it
		r.leave(v.View+1, message.ReasonBadNewView)
	}
}

// enter makes a NewView the start of this replica's view.
func (r *Replica) enter(m *message.Message, v *message.NewView, used []*change, stable *message.Stable) {
	r.wal.logNewView(r.eff, m, used)
	r.eff.Sync = true
	r.wal.holdVotes()
	r.active = true
	r.views.finish(m, used, r.now)
	r.monitor.viewEntered(r.now)
	r.pool.unpropose()
	if r.adopt(stable); r.halted {
		return
	}
	r.log.fixed = message.SeqOf(stable) + message.Seq(len(v.Proposals))
	r.log.next = max(r.log.fixed, r.log.low, r.exec.ordered) + 1
	r.event(Event{Kind: EventEntered, Peer: m.Author(), View: v.View, Seq: r.log.fixed})
	for _, p := range v.Proposals {
		vote := message.VoteOf(p)
		if !r.log.inWindow(vote.Seq) {
			continue
		}
		if d := r.store.Executed(vote.Seq); d != nil && d.Digest != vote.Digest {
			r.halt(message.ReasonFaults, m.Author(), vote.Seq)
			return
		}
		s := r.log.accept(p, r.now)
		if r.isPrimary() {
			s.voted, s.own = true, p
		}
		if vote.Seq > r.exec.ordered { // else they were postponed there
			r.pool.markProposed(r.store.Held(vote.Digest), vote.Seq, r.now)
		}
	}
	r.takeFuture()
	r.sweep()
	r.advanceAll()
}

// takeFuture accepts the pre-prepares that came before their NewView.
func (r *Replica) takeFuture() {
	for seq := r.log.low + 1; seq <= r.log.high(); seq++ {
		s := r.log.peek(seq)
		if s == nil || s.future == nil {
			continue
		}
		m := s.future
		v := message.VoteOf(m)
		if v.View > r.view {
			continue
		}
		s.future = nil
		if v.View == r.view && r.active {
			r.onPrePrepare(m, v)
		}
	}
}

package pbft

import (
	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/wire"
)

// tryNewView starts the view as its primary, from exactly q complete
// view-changes, its own among them: once per view, ever (D2).
func (r *Replica) tryNewView() {
	if r.active || !r.isPrimary() || r.stopped || r.joining || r.change == nil || r.change.View != r.view {
		return
	}
	var used []*change
	for _, c := range r.changes {
		if c != nil && c.View == r.view && c != r.change && len(used) < r.n.Quorum()-1 && r.isComplete(c) {
			used = append(used, c)
		}
	}
	if len(used) < r.n.Quorum()-1 || !r.isComplete(r.change) {
		return
	}
	used = append(used, r.change)
	for i := len(used) - 1; i > 0 && used[i-1].author > used[i].author; i-- {
		used[i-1], used[i] = used[i], used[i-1]
	}
	stable, picks := choose(used, r.view)
	v := &NewView{View: r.view}
	frames := make([]*wire.Frame, 0, len(picks))
	for i := range picks {
		f := r.signed(KindPrePrepare, message.Encode(picks[i]))
		frames = append(frames, f)
		v.Proposals = append(v.Proposals, message.New(f, &picks[i]))
	}
	for _, c := range used {
		v.Changes = append(v.Changes, ChangeRef{Author: c.author, Digest: c.frame.Digest()})
	}
	m := message.New(r.signed(KindNewView, message.EncodeNewView(r.view, v.Changes, frames)), v)
	r.enter(m, v, used, stable)
	r.send(ToAll, m.Frame)
}

// onNewView fetches the view-changes that a NewView names, checks it against
// them, and enters the view, or moves on.
func (r *Replica) onNewView(m *Message, v *NewView) {
	p := &r.peers[m.Author()]
	r.admission.newViewVerified(r.now, m.Author())
	switch {
	case v.View < r.view || v.View == r.view && r.active:
		r.ignore(m, ReasonOldView)
		return
	case v.View-r.view > maxViewJump:
		r.ignore(m, ReasonFarView)
		return
	case r.wantedNew != nil && message.NewViewOf(r.wantedNew).View <= v.View: // a higher one may be a fable
		if have := r.wantedNew; message.NewViewOf(have).View == v.View && have.Frame.Digest() != m.Frame.Digest() {
			r.accuse(message.Equivocation(m.Author(), have.Frame, m.Frame))
		}
		return
	}
	p.view = max(p.view, v.View)
	r.dropWanted()
	r.wantedNew = m
	r.tryAccept()
}

// tryAccept goes on with the wanted NewView once its view-changes are held.
func (r *Replica) tryAccept() {
	if r.wantedNew == nil || r.stopped || r.joining {
		return
	}
	m, v := r.wantedNew, message.NewViewOf(r.wantedNew)
	used := make([]*change, 0, len(v.Changes))
	for _, ref := range v.Changes {
		c := r.findChange(ref.Digest)
		if c == nil {
			r.store.wantChange(ref.Digest, m.Author(), r.now)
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
		r.view, r.change = v.View, nil
		r.logView(v.View, nil)
		r.forgetVotes()
	}
	r.enter(m, v, used, stable)
}

// forgetVotes clears what slots hold of a view that was left.
func (r *Replica) forgetVotes() {
	r.top, r.skipped, r.closed = 0, 0, 0
	for i := range r.slots {
		s := &r.slots[i]
		s.proposal, s.voted, s.own, s.certain = nil, false, nil, false
	}
}

// dropWanted forgets the wanted NewView and what was fetched for it alone.
func (r *Replica) dropWanted() {
	if r.wantedNew != nil {
		for _, ref := range message.NewViewOf(r.wantedNew).Changes {
			if w := r.store.wants[ref.Digest]; w != nil && w.change {
				delete(r.store.wants, ref.Digest)
			}
		}
	}
	r.wantedNew, r.fetched = nil, nil
}

// refuse moves on from a primary whose NewView does not follow from the
// view-changes that show it.
func (r *Replica) refuse(m *Message, v *NewView, shown []*change) {
	frames := []*wire.Frame{m.Frame}
	for _, c := range shown {
		frames = append(frames, c.frame)
	}
	r.accuse(&Evidence{Charge: ChargeNewView, Culprit: m.Author(), Frames: frames})
	r.dropWanted()
	if v.View == r.view && !r.active { // else nobody here waits for it
		r.leave(v.View+1, ReasonBadNewView)
	}
}

// enter makes a NewView the start of this replica's view.
func (r *Replica) enter(m *Message, v *NewView, used []*change, stable *Stable) {
	for _, c := range used {
		r.logChange(c.frame)
	}
	r.logNewView(m.Frame)
	r.eff.Sync = true
	r.votable = r.appended
	r.active, r.newView, r.newChanges, r.wantedNew, r.fetched = true, m, used, nil, nil
	r.start, r.entered, r.resendAt, r.newViewAt = r.now, r.now, 0, 0
	r.pending.unpropose()
	r.pace = pace{doubt: r.pace.doubt}
	r.adopt(stable)
	r.fixed = message.SeqOf(stable) + Seq(len(v.Proposals))
	r.next = max(r.fixed, r.low, r.ordered) + 1
	r.event(Event{Kind: EventEntered, Peer: m.Author(), View: v.View, Seq: r.fixed})
	for _, p := range v.Proposals {
		vote := message.VoteOf(p)
		if vote.Seq <= r.low || vote.Seq > r.low+r.p.Log {
			continue
		}
		if d := r.store.archive.at(vote.Seq); d != nil && d.digest != vote.Digest {
			r.halt(ReasonFaults, m.Author(), vote.Seq)
			return
		}
		s := r.slot(vote.Seq)
		s.proposal, s.arrived, s.ripe, r.top = p, r.now, r.now, max(r.top, vote.Seq)
		if r.isPrimary() {
			s.voted, s.own = true, p
		}
		for _, q := range r.proposed(vote.Digest) {
			if e := r.pending.byKey[keyOf(q)]; e != nil && vote.Seq > r.ordered { // else it was put off there
				e.propose(vote.Seq)
			}
		}
	}
	r.takeFuture()
	r.sweep()
	r.advanceAll()
}

// proposed returns the requests of a batch as far as they are held.
func (r *Replica) proposed(d wire.Digest) []*Request {
	var out []*Request
	if b := r.store.find(d); b != nil {
		for _, q := range b.Requests {
			if have := r.store.request(q); have != nil {
				out = append(out, have)
			}
		}
	}
	return out
}

// takeFuture accepts the pre-prepares that came before their NewView.
func (r *Replica) takeFuture() {
	for seq := r.low + 1; seq <= r.low+r.p.Log; seq++ {
		s := r.peek(seq)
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

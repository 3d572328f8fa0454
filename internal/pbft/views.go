package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// viewChange holds the messages and timers that lead from one view to the next
// [PBFT99 §4.4]. It keeps one view-change for each replica and at most one unchecked
// NewView, so a faulty replica cannot make it grow [I7].
type viewChange struct {
	p    *message.Params
	n    quorum.Size
	self int

	own    *change         // for the present view; nil in view 0, or if a NewView skipped it
	latest []*change       // by author, the newest
	seen   []message.View  // by replica, the highest view that it has announced
	alone  []message.Ticks // by replica, how old a view must be to end for it again; 0: none has

	wanted  *message.Message // NewView whose view-changes are being fetched
	fetched []*change        // those that have arrived, at most q
	newView *message.Message // accepted NewView of the present view
	basis   []*change        // the q view-changes that it names

	entered    message.Ticks // when this replica began to take part in the view
	newViewAt  message.Ticks // since when a quorum waits for the NewView, plus 1; 0: none does
	resendAt   message.Ticks // next retransmission of own
	resendWait message.Ticks
}

// firstResend is the first pause before a view-change is retransmitted, in units of Params.StatusMin.
const firstResend = 4

// change is a view-change with its frame.
type change struct {
	*message.ViewChange
	frame    *wire.Frame
	author   int
	complete bool // the batches and bodies of all its certificates are held
}

func newViewChange(p *message.Params, n quorum.Size, self int) viewChange {
	return viewChange{p: p, n: n, self: self, latest: make([]*change, n), seen: make([]message.View, n), alone: make([]message.Ticks, n), resendWait: firstResend * p.StatusMin}
}

// begin starts a view change with this replica's own message.
func (v *viewChange) begin(own *change, now message.Ticks) {
	v.own, v.latest[v.self] = own, own
	v.newView, v.basis, v.wanted, v.fetched, v.newViewAt = nil, nil, nil, nil, 0
	v.resendWait = firstResend * v.p.StatusMin
	v.resendAt = now + v.resendWait
}

// finish ends the view change with an accepted NewView.
func (v *viewChange) finish(newView *message.Message, basis []*change, now message.Ticks) {
	v.newView, v.basis, v.wanted, v.fetched = newView, basis, nil, nil
	v.entered, v.resendAt, v.newViewAt = now, 0, 0
}

// observe notes that a peer has announced a view.
func (v *viewChange) observe(peer int, view message.View) { v.seen[peer] = max(v.seen[peer], view) }

// A view must be this old before its primary gives it up for a single peer, in units of Params.ViewMax.
const (
	firstReadmission = 2
	maxReadmission   = 128
)

// mayReadmit reports whether the present view is old enough to end for a peer that has left it alone.
func (v *viewChange) mayReadmit(peer int, now message.Ticks) bool {
	return now-v.entered >= max(v.alone[peer], firstReadmission*v.p.ViewMax)
}

// readmitted doubles a peer's next wait. The back-off starts anew after a view so long that a
// liar gains nothing by waiting for that.
func (v *viewChange) readmitted(peer int, now message.Ticks) {
	first, most := firstReadmission*v.p.ViewMax, maxReadmission*v.p.ViewMax
	if now-v.entered >= 8*most {
		v.alone[peer] = 0
	}
	v.alone[peer] = flow.Backoff(max(v.alone[peer], first), first, most)
}

// peersView is the highest view that f+1 peers, so at least one correct one, have reached.
func (v *viewChange) peersView() message.View {
	return vouched(v.n, v.self, func(id int) message.View { return v.seen[id] })
}

// startTimer starts waiting for the NewView once q complete view-changes for the view
// are in; if it started earlier, replicas would drift apart. A replica that has gone on
// to a higher view counts, because its view-change for this one may be lost for ever.
func (v *viewChange) startTimer(view message.View, now message.Ticks, isComplete func(*change) bool) {
	complete := 0
	for _, c := range v.latest {
		if c != nil && (c.View > view || c.View == view && isComplete(c)) {
			complete++
		}
	}
	if complete >= v.n.Quorum() && v.newViewAt == 0 {
		v.newViewAt = now + 1
	}
}

func (v *viewChange) timedOut(now, timeout message.Ticks) bool {
	return v.newViewAt != 0 && now+1-v.newViewAt >= timeout
}

// resendDue reports whether own is to be retransmitted now, and backs off if so.
func (v *viewChange) resendDue(now message.Ticks) bool {
	if v.own == nil || now < v.resendAt {
		return false
	}
	v.resendWait = flow.Backoff(v.resendWait, v.p.StatusMin, v.p.StatusMax)
	v.resendAt = now + v.resendWait
	return true
}

// quorumFor returns exactly q complete view-changes for a view, own among them and
// ascending by author, or nil.
func (v *viewChange) quorumFor(view message.View, isComplete func(*change) bool) []*change {
	if v.own == nil || v.own.View != view {
		return nil
	}
	used := []*change{v.own}
	for _, c := range v.latest {
		if c != nil && c.View == view && c != v.own && len(used) < v.n.Quorum() && isComplete(c) {
			used = append(used, c)
		}
	}
	if len(used) < v.n.Quorum() || !isComplete(v.own) {
		return nil
	}
	slices.SortFunc(used, func(a, b *change) int { return a.author - b.author })
	return used
}

// wantedRefs returns the view-changes that the wanted NewView names, if there is one.
func (v *viewChange) wantedRefs() []message.ChangeRef {
	if v.wanted == nil {
		return nil
	}
	return message.NewViewOf(v.wanted).Changes
}

// find returns a view-change that is held, by digest.
func (v *viewChange) find(d wire.Digest) *change {
	for _, list := range [][]*change{v.latest, v.basis, v.fetched} {
		for _, c := range list {
			if c != nil && c.frame.Digest() == d {
				return c
			}
		}
	}
	return nil
}

// batches calls keep for every batch that a certificate in a held view-change names.
// Up to settled, only this replica's own retains requests: a peer can collect old certificates.
func (v *viewChange) batches(settled message.Seq, keep content.Keep) {
	for _, c := range slices.Concat([]*change{v.own}, v.latest, v.basis, v.fetched) {
		for i := 0; c != nil && i < len(c.Prepared); i++ {
			keep(c.Prepared[i].Digest, c == v.own || c.Prepared[i].Seq > settled)
		}
	}
}

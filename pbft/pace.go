package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft/internal/message"
)

// pace is how a backup finds that the primary keeps the group or one client waiting,
// though no request ever waits for as long as a time-out. Once a tick it counts the
// requests that wait for the primary, and those in slots that it voted for. Their sums are
// to each other as the times that a request spends there, however short these are
// (Little's law); and the others take for a slot what their links, disks and load make
// them take, of which the primary decides little.
//
// A period ends once it is slow. A client may have kept its requests from the primary; so
// in the next period the backup sends on what waits, and counts from there, and only if that
// is slow too it leaves the view. The way to the others and back is no delay of the
// primary's: a request may wait for as much longer then.
//
// The primary itself counts the looks at which its own disk holds the group up, and hands
// over after one such period.
type pace struct {
	looks Ticks // of the present period, with something pending
	all   tally
	each  map[auth.PublicKey]*tally // by client: who is quick with one is no excuse for another
	late  Ticks                     // looks at which one waited far longer than others do; primary: at which its disk held the group up
	wary  bool                      // the period before was slow
	// before is open for 100 requests of that period. If one backup left the view since then,
	// the others need the primary's votes, and their slots take as long as it does.
	before int
	asked  Ticks // then the others were asked something, to see how far away they are
	doubt  int   // primaries left for their pace; halves the readiness to leave another
}

// tally is what a period brought.
type tally struct {
	waits int // summed over the looks: requests that wait for the primary
	open  int // and those in slots that this replica voted for
	done  int // requests executed
}

const (
	paceGrace = 4 // ticks that a request may wait in any case, now and then
	paceDoubt = 3
)

// of is the tally of a client that has something pending.
func (p *pace) of(e *entry) *tally {
	t := p.each[e.request.Client]
	if t == nil {
		if p.each == nil {
			p.each = map[auth.PublicKey]*tally{}
		}
		t = &tally{}
		p.each[e.request.Client] = t
	}
	return t
}

// executed counts one that was pending here. Who never has something pending at a look
// needs no tally.
func (p *pace) executed(e *entry) {
	p.all.done++
	if t := p.each[e.request.Client]; t != nil {
		t.done++
	}
}

// slow reports whether requests wait for more than half a tick, the way to the others and
// back, and three times what they spend in their slots, at half of the looks or more.
func (p *pace) slow(t *tally, way int) bool {
	open := t.open
	if p.wary {
		open = min(open, p.before*t.done/100)
	}
	return 2*t.waits > max(t.done*(1+2*way)+6*open, int(p.looks))
}

// way is the ticks within which f+1 others have answered, one of them a correct one; ok is
// false while fewer have.
func (r *Replica) way() (ticks int, ok bool) {
	var took []int
	for id := range r.peers {
		if p := &r.peers[id]; p.told >= r.pace.asked {
			took = append(took, int(p.told-r.pace.asked))
		}
	}
	if len(took) < r.n.Weak() {
		return 0, false
	}
	slices.Sort(took)
	return took[r.n.Weak()-1], true
}

// paceTimer judges the primary's pace, once a tick.
func (r *Replica) paceTimer() {
	if !r.canVote() || !r.working() || r.catchesUp() {
		return
	}
	p, least := &r.pace, r.p.ViewTimeout<<r.pace.doubt
	p.looks++
	if !r.isPrimary() {
		r.lookAround()
	} else if r.outrun() {
		p.late++
	}
	if p.looks < least && p.late <= least {
		return
	}
	way, known := 0, true
	if p.wary && !r.isPrimary() {
		way, known = r.way()
	}
	slow := p.late > least || p.slow(&p.all, way)
	for _, t := range p.each { //order-free: whether there is one
		slow = slow || p.slow(t, way)
	}
	slow = slow && known
	if !slow && p.looks < 2*least {
		return
	}
	wary := p.wary
	*p = pace{wary: slow, doubt: p.doubt, before: 100 * p.all.open / max(p.all.done, 1), asked: r.now}
	switch {
	case slow && r.isPrimary():
		r.diskStalls()
	case slow && wary:
		p.doubt = min(p.doubt+1, paceDoubt)
		r.leave(r.view+1, ReasonSlow)
	case slow:
		for id := range r.peers {
			r.peers[id].told = 0
		}
		r.ask(ToAll)
	case !slow:
		p.doubt = max(p.doubt-1, 0)
	}
}

// outrun reports whether the others do without this replica's syncs, and most of
// the window waits for them: what is left of it is for one slot at a time.
func (r *Replica) outrun() bool {
	s := r.peek(r.ordered)
	return r.next > r.mark+r.p.Window*3/4 && s != nil && !s.commits[r.self].ok
}

// diskStalls hands over to the next primary, once until slots are quick again.
func (r *Replica) diskStalls() {
	if !r.stalled && r.isPrimary() && r.canVote() {
		r.stalled = true
		r.abdicate(ReasonDisk)
	}
}

// lookAround counts what waits for the primary, and what the others are at, of the
// requests that clients sent here: what the primary orders besides proves nothing.
func (r *Replica) lookAround() {
	p, next := &r.pace, r.ordered+1
	if next > r.mark+r.p.Window || r.abstains(next) {
		return // the slot waits for this replica
	}
	s := r.peek(next)
	if s != nil && s.proposal == nil && r.named(s) != nil {
		return // it is on its way: seekProposals
	}
	for ; s != nil && s.voted; s = r.peek(next) {
		next++ // what lies behind one that cannot be voted for waits for the primary too
	}
	late, seen := false, false
	usual := Ticks((p.all.waits + p.all.open) / max(p.all.done, 1))
	for _, e := range r.pending.order {
		switch {
		case e.gone:
		case e.proposed && e.at < next:
			p.all.open++
			p.of(e).open++
		case e.put && r.now <= e.turn+paceGrace:
		case r.busy[e.request.Client]: // the primary has room for the oldest at least
			if seen {
				continue
			}
			if seen = true; e.urged == 0 {
				r.urge(e)
			}
			late = late || r.now-min(max(e.urged, e.turn, r.start), r.now) > paceGrace+5*usual
		case p.wary && e.urged == 0:
			r.urge(e)
		default:
			p.all.waits++
			p.of(e).waits++
			since := max(e.arrived, e.urged, e.turn, r.start)
			late = late || r.now-min(since, r.now) > paceGrace+5*usual
		}
	}
	if late {
		p.late++
	}
}

// urge sends the primary a request that waits for it.
func (r *Replica) urge(e *entry) {
	e.urged = r.now
	r.repair(r.cfg.Primary(r.view), e.request.Frame())
}

// seekProposals fetches, once a tick, proposals for which f+1 others have voted, from
// one of them. A primary that keeps its slots from one replica after the other, and its
// own vote to itself, would make each take as long as it likes, and nobody to blame.
func (r *Replica) seekProposals() {
	if r.isPrimary() || !r.canVote() {
		return
	}
	for seq := r.ordered + 1; seq <= min(r.ordered+r.p.Window, r.low+r.p.Log); seq++ {
		if s := r.peek(seq); s != nil && s.proposal == nil {
			if m := r.named(s); m != nil {
				r.store.want(message.VoteOf(m).Digest, m.Author(), r.now-1)
			}
		}
	}
}

// named returns one of f+1 prepares of the present view for the same batch, or nil.
func (r *Replica) named(s *slot) *Message {
	for id := range r.peers {
		id = (id + int(r.now)) % int(r.n) // who lies is asked no more often than others
		if m := s.prepares[id]; m != nil && message.VoteOf(m).View == r.view && s.backed(*message.VoteOf(m)) >= r.n.Weak() {
			return m
		}
	}
	return nil
}

// backed counts the prepares for a vote.
func (s *slot) backed(v Vote) (votes int) {
	for _, m := range s.prepares {
		if m != nil && *message.VoteOf(m) == v {
			votes++
		}
	}
	return votes
}

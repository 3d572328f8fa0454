package pbft

import (
	"github.com/tagma-db/tagma/internal/base/invariants"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// slotLog holds the votes and certificates of the sequence numbers between the
// watermarks, (low, low+L] [PBFT99 §4.3]. It is a ring, so no message can make it
// grow [I7]. A slot at or below low stays until it is executed or its cell is reused.
type slotLog struct {
	ring     []slot      // L cells, by Seq mod L
	low      message.Seq // h, the low watermark: the slot of the stable checkpoint
	last     message.Seq // highest slot of which anything was ever known
	prepared message.Seq // highest slot for which a prepared certificate was ever held

	fixed    message.Seq // slots up to this one were chosen by the present view's NewView
	top      message.Seq // highest slot with a proposal in the present view
	closed   message.Seq // up to this slot the present view has nothing more to do
	next     message.Seq // the slot that this replica proposes next, if it is the primary
	overrun  message.Seq // highest slot that the primary sent while it lay above the high watermark here
	offClock message.Seq // slot that gets no vote because of its timestamp; 0: none

	unconfirmed []message.Seq // slots of the present view that Replica.mayFetch has admitted, at most 2 W

	exposed []message.View // by replica: a conflicting vote of its was relayed in the view before this
}

func newSlotLog(c *message.Config) slotLog {
	return slotLog{ring: make([]slot, c.Params.Log), low: c.Base.Seq, next: 1, exposed: make([]message.View, c.Size())}
}

// high is H, the high watermark.
func (l *slotLog) high() message.Seq { return l.low + message.Seq(len(l.ring)) }

func (l *slotLog) inWindow(seq message.Seq) bool { return seq > l.low && seq <= l.high() }

// slot returns the slot seq, which must lie in the window, and creates it if needed.
func (l *slotLog) slot(seq message.Seq) *slot {
	s, n := &l.ring[seq%message.Seq(len(l.ring))], len(l.exposed)
	l.last = max(l.last, seq)
	if s.seq != seq {
		if invariants.Enabled() {
			l.assertFree(s, seq)
		}
		*s = slot{seq: seq, prepares: make([]*message.Message, n), spares: make([]*message.Message, n), commits: make([]commit, n)}
	}
	return s
}

// peek returns the slot seq, or nil if nothing is known of it.
func (l *slotLog) peek(seq message.Seq) *slot {
	if s := &l.ring[seq%message.Seq(len(l.ring))]; s.seq == seq && seq != 0 {
		return s
	}
	return nil
}

// accept makes a pre-prepare the proposal of its slot in the present view.
func (l *slotLog) accept(m *message.Message, now message.Ticks) *slot {
	s := l.slot(message.VoteOf(m).Seq)
	s.proposal, s.arrived, s.ripe, l.top = m, now, now, max(l.top, s.seq)
	return s
}

// certify stores a prepared certificate of the present view.
func (l *slotLog) certify(s *slot, cert *message.Prepared) {
	s.cert, s.certain, l.prepared = cert, true, max(l.prepared, s.seq)
}

// proposeAbove keeps the primary from proposing slots up to seq.
func (l *slotLog) proposeAbove(seq message.Seq) { l.next = max(l.next, seq+1) }

// raise moves the watermarks up to a stable checkpoint.
func (l *slotLog) raise(stable message.Seq) {
	l.low = max(l.low, stable)
	l.proposeAbove(l.low)
}

// firstProposed returns the lowest slot above seq that has a proposal, or nil.
func (l *slotLog) firstProposed(above message.Seq) *slot {
	for seq := max(above, l.low) + 1; seq <= l.top; seq++ {
		if s := l.peek(seq); s != nil && s.proposal != nil {
			return s
		}
	}
	return nil
}

// firstUnclosed returns the lowest slot for which the present view has work left.
func (l *slotLog) firstUnclosed() message.Seq {
	for l.closed = max(l.closed, l.low); l.peek(l.closed + 1).isClosed(); {
		l.closed++
	}
	return l.closed + 1
}

// newestVoteBy returns a replica's signed vote for the highest slot, or nil.
func (l *slotLog) newestVoteBy(author int) *message.Message {
	for seq := l.high(); seq > l.low; seq-- {
		switch s := l.peek(seq); {
		case s == nil:
		case s.prepareBy(author) != nil:
			return s.prepareBy(author)
		case s.proposal != nil && s.proposal.Author() == author:
			return s.proposal
		}
	}
	return nil
}

// exposeOnce reports true once for each author and view.
func (l *slotLog) exposeOnce(author int, view message.View) bool {
	first := l.exposed[author] <= view
	l.exposed[author] = max(l.exposed[author], view+1)
	return first
}

// leaveView ends voting in the present view and adds the window's prepared
// certificates, of whichever view, to this replica's view-change.
func (l *slotLog) leaveView(c *message.ViewChange) {
	l.fixed, l.top, l.closed, l.overrun, l.unconfirmed = 0, 0, 0, 0, nil
	for seq := l.low + 1; seq <= l.high(); seq++ {
		if s := l.peek(seq); s != nil {
			s.forgetView()
			if s.cert != nil {
				c.Prepared = append(c.Prepared, *s.cert)
			}
		}
	}
}

// forgetView ends voting in a view that is left without a view-change.
func (l *slotLog) forgetView() {
	l.top, l.closed, l.overrun, l.unconfirmed = 0, 0, 0, nil
	for i := range l.ring {
		l.ring[i].forgetView()
	}
}

// compact drops the slots that are both stable and executed, after showing each to dropped,
// and calls keep for every batch that the others name.
func (l *slotLog) compact(executed message.Seq, dropped func(*slot), keep content.Keep) {
	for i := range l.ring {
		s := &l.ring[i]
		if s.seq <= min(l.low, executed) {
			dropped(s)
			*s = slot{} // the archive has what others may ask for
			continue
		}
		if s.proposal != nil {
			keep(message.VoteOf(s.proposal).Digest, s.seq > l.low && (s.fetching || s.voted || s.seq <= l.fixed))
		}
		if s.future != nil {
			keep(message.VoteOf(s.future).Digest, false)
		}
		if s.cert != nil {
			keep(s.cert.Digest, true)
		}
		keep(s.digest, true)
	}
}

// barrier is the slot up to which a read that arrives now must see the state:
// the highest for which this replica ever held a prepared certificate, in any
// view and any life, and the low watermark, below which certificates are
// dropped. A write that a client knows to be done was prepared, in memory and
// on disk, at q−f correct replicas at least; one of them is among any q that
// answer, and answers with that write or not at all.
func (l *slotLog) barrier() message.Seq { return max(l.low, l.prepared) }

// slot is what is known of one sequence number above the low watermark.
type slot struct {
	seq       message.Seq
	proposal  *message.Message // accepted pre-prepare of the present view
	future    *message.Message // newest pre-prepare of a higher view
	arrived   message.Ticks
	wall      int64              // this replica's clock when the primary's pre-prepare arrived
	ripe      message.Ticks      // when it came within reach of execution: in the window, bodies held
	prepares  []*message.Message // by author, the newest view
	spares    []*message.Message // by author: beyond a quorum, kept with its signature unchecked
	commits   []commit           // by author, the newest view
	cert      *message.Prepared  // of the highest view, held with its bodies
	fetching  bool               // the requests of the proposal are fetched and retained
	voted     bool               // own vote in the present view is out
	own       *message.Message   // own vote: pre-prepare or prepare, of view own.View
	certain   bool               // cert is of the present view and its Commit is on its way
	taken     bool               // TakeTentative has returned it in the present view
	committed bool
	digest    wire.Digest // if committed
}

type commit struct {
	vote message.Vote
	ok   bool
}

// isClosed reports whether the present view has nothing more to do with a slot.
func (s *slot) isClosed() bool { return s != nil && s.voted && s.certain && s.committed }

// wants reports whether a vote would be news. A prepare that agrees with a
// certificate held already is not: it is kept unchecked, for the day on which
// its author, from whose own link it came, is heard to say something else.
func (s *slot) wants(from int, m *message.Message, v *message.Vote) bool {
	switch m.Kind() {
	case message.KindPrePrepare:
		for _, have := range []*message.Message{s.proposal, s.future} {
			if have != nil && *message.VoteOf(have) == *v {
				return false
			}
		}
	case message.KindPrepare:
		have := s.prepares[m.Author()]
		if have != nil && *message.VoteOf(have) == *v {
			return false
		}
		if have == nil && s.certain && s.cert.Vote == *v && from == m.Author() {
			s.spares[from] = m
			return false
		}
	}
	return true
}

// prepareBy is the author's prepare, or one that its own link brought.
func (s *slot) prepareBy(author int) *message.Message {
	if m := s.prepares[author]; m != nil {
		return m
	}
	return s.spares[author]
}

func (s *slot) forgetView() {
	s.proposal, s.fetching, s.voted, s.own, s.certain = nil, false, false, nil, false
	s.taken = false
}

// preparesFor returns the first need prepares that match a vote, or as many as there are.
func (s *slot) preparesFor(v message.Vote, need int) (frames []*wire.Frame) {
	for _, p := range s.prepares {
		if p != nil && len(frames) < need && *message.VoteOf(p) == v {
			frames = append(frames, p.Frame)
		}
	}
	return frames
}

// vouched returns one of weak matching prepares of a view, or nil. The search starts
// at another author each tick, so a liar is picked no more often than the others.
func (s *slot) vouched(view message.View, weak int, now message.Ticks) *message.Message {
	for i := range s.prepares {
		m := s.prepares[(i+int(now))%len(s.prepares)]
		if m != nil && message.VoteOf(m).View == view && len(s.preparesFor(*message.VoteOf(m), weak)) == weak {
			return m
		}
	}
	return nil
}

// addCommit keeps an author's commit of the highest view, and reports whether v is new.
func (s *slot) addCommit(author int, v message.Vote) bool {
	if c := s.commits[author]; c.ok && c.vote.View >= v.View {
		return false
	}
	s.commits[author] = commit{v, true}
	return true
}

// commit marks the slot committed once need commits match in view and digest. It
// returns their vote at that moment, and nil before and after.
func (s *slot) commit(need int) *message.Vote {
	for i := range s.commits {
		c, votes := &s.commits[i], 0
		if s.committed || !c.ok {
			continue
		}
		for j := range s.commits {
			if s.commits[j].ok && s.commits[j].vote == c.vote {
				votes++
			}
		}
		if votes >= need {
			s.committed, s.digest = true, c.vote.Digest
			return &c.vote
		}
	}
	return nil
}

package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// voteHistory lets a replica convict an equivocator after the slot has become stable.
// Two conflicting votes reach different replicas, so one of them must be relayed, and a
// checkpoint can overtake either. The zero value keeps nothing.
type voteHistory struct {
	past    []slot     // the signed votes of the last L slots that were compacted, by Seq mod L
	exposed []exposure // by author, the newest
}

// exposure is a prepare and the pre-prepare that it contradicts, as they were relayed.
type exposure struct {
	prepare, proposal *message.Message
	stable            message.Seq // the low watermark then
}

func newVoteHistory(c *message.Config) voteHistory {
	return voteHistory{past: make([]slot, c.Params.Log), exposed: make([]exposure, c.Size())}
}

// keep takes the signed votes of a slot that is about to be dropped.
func (h *voteHistory) keep(s *slot) {
	if h.past != nil && s.seq != 0 {
		h.past[s.seq%message.Seq(len(h.past))] = slot{seq: s.seq, proposal: s.proposal, prepares: s.prepares, spares: s.spares}
	}
}

// renew reports true once for each author and stable checkpoint, and remembers the votes.
func (h *voteHistory) renew(x exposure) bool {
	if h.exposed == nil {
		return false
	}
	last := &h.exposed[x.prepare.Author()]
	if last.prepare != nil && last.stable == x.stable {
		return false
	}
	*last = x
	return true
}

// stableSlot returns the votes of a slot at or below the low watermark, or nil.
func (r *Replica) stableSlot(seq message.Seq) *slot {
	past := r.history.past
	if past == nil || seq == 0 || seq > r.log.low {
		return nil
	}
	if s := &past[seq%message.Seq(len(past))]; s.seq == seq {
		return s
	}
	return r.log.peek(seq) // it is not executed yet
}

// contradicted returns the vote that m contradicts: one by the same author, or else, for
// a prepare, the pre-prepare. It returns nil if there is none.
func (s *slot) contradicted(m *message.Message, v *message.Vote) *message.Message {
	have := s.proposal
	if m.Kind() == message.KindPrepare && s.prepareBy(m.Author()) != nil {
		have = s.prepareBy(m.Author())
	}
	if m.Kind() == message.KindCommit || have == nil || message.VoteOf(have).View != v.View || message.VoteOf(have).Digest == v.Digest {
		return nil
	}
	return have
}

// wantsLateVote reports whether a vote outside the window would show a conflict. Another
// prepare from its author's own link is kept unchecked, as slot.wants keeps it.
func (r *Replica) wantsLateVote(from int, m *message.Message, v *message.Vote) bool {
	s := r.stableSlot(v.Seq)
	if s == nil {
		return false
	}
	conflict := s.contradicted(m, v) != nil
	if !conflict && m.Kind() == message.KindPrepare && from == m.Author() && s.prepareBy(from) == nil {
		s.spares[from] = m
	}
	return conflict
}

// onLateVote compares a verified vote outside the window with those of its slot.
func (r *Replica) onLateVote(m *message.Message, v *message.Vote) {
	s := r.stableSlot(v.Seq)
	if s == nil {
		return
	}
	switch have := s.contradicted(m, v); {
	case have == nil:
	case have.Kind() == m.Kind():
		r.accuse(message.Equivocation(m.Author(), have.Frame, m.Frame))
	default:
		s.prepares[m.Author()] = m
		r.expose(m, have)
	}
}

// exposeAgain sends the newest conflicting votes over a link that may have lost them.
func (r *Replica) exposeAgain(to int) {
	for _, x := range r.history.exposed {
		if x.prepare != nil {
			r.eager(to, x.proposal.Frame)
			r.eager(to, x.prepare.Frame)
		}
	}
}

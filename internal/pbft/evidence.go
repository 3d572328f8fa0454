package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// accuse hands on what shows that another replica is faulty. Whoever keeps it
// verifies it first: a spare prepare was never checked. Where the proof is too
// large to be kept, this replica's word remains.
func (r *Replica) accuse(e *message.Evidence) {
	if e.Culprit == r.self {
		return // own frames from an earlier life: onOwn judges them
	}
	if message.EvidenceSize(e) > min(message.MaxEvidence, message.BookShare(r.cfg)) {
		e = message.Junk(e.Culprit, e.Frames[0])
	}
	r.eff.Accused = append(r.eff.Accused, e)
}

// onOwn judges a frame of this replica that came back to it. Others hold
// votes of an earlier life; one that the log here must know and does not is
// amnesia (D5).
func (r *Replica) onOwn(m message.Verified) {
	if !message.IsSigned(m.Kind()) {
		r.ignore(m.Message, message.ReasonDuplicate)
		return
	}
	forgotten := false
	switch b := message.Body(m.Message).(type) {
	case *message.Vote:
		switch {
		case b.View > r.view:
			forgotten = true
		case b.View == r.view && b.Seq > r.wal.voteLimit() && b.Seq > r.log.fixed:
			s := r.log.peek(b.Seq) // NewView's own pre-prepares may lie beyond D + W
			forgotten = s == nil || s.own == nil || *message.VoteOf(s.own) != *b
		case b.View == r.view:
			s := r.log.peek(b.Seq)
			forgotten = s != nil && s.own != nil && *message.VoteOf(s.own) != *b
		}
	case *message.ViewChange:
		forgotten = b.View > r.view
	case *message.NewView:
		forgotten = b.View > r.view
	case *message.Checkpoint:
		signed, _ := r.checkpoints.newest(r.self) // the rows may be lost, and the log not
		forgotten = b.Seq > max(r.exec.ordered, r.checkpoints.stableSeq(), signed)
	}
	if forgotten {
		r.halt(message.ReasonAmnesia, r.self, 0)
	}
}

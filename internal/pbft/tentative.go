package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// TentativeSlot is a batch whose results may be sent to clients before it commits [PBFT99 §5.1].
// Another batch may still take the slot, so executing it must leave no trace.
type TentativeSlot struct {
	Ordered
	View message.View // of the prepared certificate; the replies must name it
}

// TakeTentative returns the next slot to execute if this replica has sent its Commit for it in the
// present view (D1), and waits for those of others. It returns a slot once in each view.
// The caller must have carried out all Effects.
func (r *Replica) TakeTentative() (_ TentativeSlot, ok bool) {
	s := r.log.peek(r.exec.ordered + 1)
	if s == nil || !s.certain || s.taken || s.committed || !r.readable() || r.exec.paused() {
		return TentativeSlot{}, false
	}
	if own := s.commits[r.self]; own.vote != s.cert.Vote {
		return TentativeSlot{}, false // the certificate is not durable yet
	}
	b := r.store.Batch(s.cert.Digest)
	if b == nil || !b.Whole {
		return TentativeSlot{}, false
	}
	s.taken = true
	scratch := r.exec
	return TentativeSlot{scratch.advance(&r.p, s.seq, s.cert.Digest, b, r.now), s.cert.View}, true
}

package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Known is the highest slot of which the log knows anything that a quorum may
// have committed.
func (s *Restore) Known() message.Seq {
	return max(s.last, s.prepared, message.SeqOf(s.stable), s.Config.Base.Seq)
}

// Contradicts is the last slot of which two logs say that different batches were
// executed, 0 if there is none: then one of the two replicas is faulty.
func (s *Restore) Contradicts(other *Restore) message.Seq {
	for seq := min(s.last, other.last); seq > 0; seq-- {
		a, here := s.executed[seq]
		b, there := other.executed[seq]
		if !here || !there {
			return 0
		}
		if a != b {
			return seq
		}
	}
	return 0
}

// Rest goes on above applied, after all members of an epoch have stopped for
// good, with the slots that the logs of some of them prove: in each the
// certificate of the highest view wins, as in a view-change. A committed slot
// has one in the logs of q members (D1), so any n−q+1 honest logs tell all of
// them. It ends at the first slot that none proves, or when yield says so.
func Rest(logs []*Restore, applied Applied, v auth.Verifier, yield func(*Ordered) (goOn bool)) {
	if len(logs) == 0 {
		return
	}
	c := logs[0].Config
	o := message.NewOpener(c, v)
	x := execution{history: applied.History}
	for seq := applied.Seq + 1; ; seq++ {
		var best *message.Prepared
		for _, s := range logs {
			if p := s.certs[seq]; p != nil && (best == nil || p.View > best.View) && message.CheckPrepared(o, p) {
				best = p
			}
		}
		if best == nil {
			return
		}
		b := &content.Batch{}
		if !best.Digest.IsZero() {
			if b = bodies(logs, best.Digest); b == nil {
				return
			}
		}
		next := x.advance(&c.Params, seq, best.Digest, b, 0)
		if !yield(&next) {
			return
		}
	}
}

// bodies finds a batch with all its requests in one of the logs.
func bodies(logs []*Restore, d wire.Digest) *content.Batch {
	for _, s := range logs {
		b := s.batches[d]
		if b != nil && slices.EqualFunc(b.Bodies, b.Requests, func(q *message.Request, d wire.Digest) bool { return q.Frame().Digest() == d }) {
			return b
		}
	}
	return nil
}

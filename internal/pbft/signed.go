package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// Signed returns the checkpoints above the stable one that this replica has signed. After a
// Divergence it returns none, because a replay need not give the same states.
func (s *Restore) Signed() (own []message.Checkpoint) {
	if s.divergence.Seq != 0 {
		return nil
	}
	stable, _ := s.Kept()
	for _, m := range s.votes {
		if k := message.CheckpointOf(m); k.Seq > stable {
			own = append(own, *k)
		}
	}
	return own
}

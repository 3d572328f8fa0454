package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// Lag is the number of slots that f+1 peers claim to have executed and this replica has not.
func (r *Replica) Lag() message.Seq {
	return max(r.catchUp.witnessed(), r.exec.ordered) - r.exec.ordered
}

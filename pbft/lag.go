package pbft

// Lag is the number of slots that f+1 peers claim to have executed and this replica has not.
func (r *Replica) Lag() Seq { return max(r.catchUp.witnessed(), r.exec.ordered) - r.exec.ordered }

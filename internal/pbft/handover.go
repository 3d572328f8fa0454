package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// Handover asks a primary to abdicate because the primary should run elsewhere.
type Handover struct{}

func (Handover) input() {}

// Depose asks a replica to leave the view, because its primary is convicted of lying.
type Depose struct{}

func (Depose) input() {}

// Voting reports whether this replica takes part in an active view.
func (r *Replica) Voting() bool { return r.canVote() }

// UpToDate reports whether a peer has answered a status request after the given time,
// and then said that it takes part in this view, has disk space, and lags by at most a
// window. [LinkUp] sends such a request. The peer may lie.
func (r *Replica) UpToDate(peer int, since message.Ticks) bool {
	return r.catchUp.peers[peer].upToDateBefore > since
}

func (r *Replica) noteUpToDate(from int, s *message.Status) {
	if s.Active && s.View == r.view && !s.Full && s.Executed+r.p.Window >= r.exec.ordered {
		r.catchUp.peers[from].upToDateBefore = r.now + 1
	}
}

// Leads reports whether this replica is the primary of an active view.
func (r *Replica) Leads() bool { return r.isPrimary() && r.canVote() }

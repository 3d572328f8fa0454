package multihost

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// policyLinger is how long a backup lets the primary fetch a new policy before it states it.
const policyLinger = second / 10

// policyStatement returns the shortest statement that brings a group from one policy to another.
func policyStatement(have, next *directory.Policy) control.Statement {
	whole := codec.Encode(next)
	if protocol.Has(have.Protocol, protocol.PolicyChanges) {
		if change := codec.Encode(have.ChangeTo(next)); len(change) < len(whole) {
			return control.NewStatement(control.TopicPolicyChange, 0, next.Number, change)
		}
	}
	return control.NewStatement(control.TopicPolicy, 0, next.Number, whole)
}

// genesisPredatesPolicyNumbers reports whether a client that knows only the genesis names no policy in its
// questions for routes, until it has a proof of the version in force.
func (n *Node) genesisPredatesPolicyNumbers() bool {
	return !protocol.Has(n.o.Protocol, protocol.ManyClients)
}

// policyTurn gets a new policy ordered in one slot, because every group of the cluster pays for
// it. The first f backups state it, and the primary adds its statement to the batch with theirs.
// All others step in only if that has not worked.
type policyTurn struct {
	number  uint64        // of the group's policy
	since   message.Ticks // when this member learned of a newer one
	relayed message.Ticks // when another node's request last came; 0: never
	waiting bool          // this member is the primary, and waits for one
}

// onRelay notes another node's request.
func (x *policyTurn) onRelay(c *clock) {
	if x.relayed = c.now; x.waiting {
		x.waiting = false
		c.soon()
	}
}

// holdsBack reports whether a statement is about the policy and not due yet.
func (n *Node) holdsBack(r *Replica, s *group.State, st *control.Statement, turn int) bool {
	if st.Topic != control.TopicPolicy && st.Topic != control.TopicPolicyChange || !protocol.Has(s.Policy.Protocol, protocol.PolicyChanges) {
		return false
	}
	x, faults, pause := &r.policy, r.Config.Size().F(), turnLength
	if x.number != s.Policy.Number {
		x.number, x.since = s.Policy.Number, 0
	}
	x.since = cmp.Or(x.since, n.clock.now)
	switch {
	case turn == 0 && (faults == 0 || x.relayed != 0 && n.clock.now < x.relayed+turnLength):
		return false
	case turn == 0:
		x.waiting = true
	case turn <= faults:
		pause = policyLinger
	}
	return !n.clock.reached(x.since + pause)
}

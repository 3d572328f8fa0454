package multihost

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// proposalSubmitter submits proposals for operators who cannot sign the request; see control.SubmitFor.
// It lends them no authority, because it submits only what the threshold of operators has signed.
type proposalSubmitter struct {
	speaker speaker
	last    wire.Digest   // the proposal that it has submitted last
	againAt message.Ticks // from when it may repeat that one
}

// onSubmitFor reports whether the message was worth its cost.
func (n *Node) onSubmitFor(from auth.PublicKey, m *control.SubmitFor) (worth bool) {
	if n.Replica(0) == nil || !n.dir.Head.IsOperator(from) {
		return false
	}
	var p *directory.Proposal
	op, err := control.DecodeOp(0, m.Op)
	switch op := op.(type) {
	case *control.Submit:
		p = &op.Proposal
	case *control.Enable:
		p = &op.Proposal
	}
	if err != nil || p == nil || p.Check(n.cluster.Cluster, n.dir.Head, n.clock.wall, n.o.Verifier) != nil {
		return false
	}
	if s := &n.submitter; p.Digest() != s.last || n.clock.now >= s.againAt {
		s.last, s.againAt = p.Digest(), n.clock.now+second
		n.out.request(&s.speaker, n.dir.Epoch, op)
	}
	return true
}

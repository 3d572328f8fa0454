package host

import (
	"bytes"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
)

// Protocol returns the protocol version under which the next slot executes.
func (h *Host) Protocol() int { return max(protocol.Oldest, h.o.Protocol, h.state.protocol) }

// Protocol returns the protocol version of the replica's state.
func (r *Remains) Protocol() int { return r.h.Protocol() }

// executeCluster executes one operation of the cluster keyspace.
//
// Only a valid Enable proves that every correct member understands it. Anything
// else is treated as a membership change and refused in version 1's words, so
// that no client can make old and new builds disagree. Consents do not cover the
// next epoch's members, so Enable is also refused once the epoch is ending.
func (h *Host) executeCluster(t *tracked, client auth.PublicKey, op []byte) []byte {
	if _, tag := control.PeekOp(op); tag != 0 && t.control != nil {
		if page := h.answerListing(t, client, op); page != nil {
			return page
		}
		return t.control.Execute(t.env, client, op)
	}
	group := protocol.Group{Cluster: h.cfg.Cluster, ID: h.cfg.Group, Epoch: h.cfg.Epoch, Members: h.cfg.Members, Operators: h.o.Rules.Operators}
	upgrade, ok := group.OpenEnable(op, h.o.Verifier)
	ok = ok && t.protocol < protocol.V3 // the founders may have been removed since
	if !ok && t.control != nil {
		return placement.Result(t.control.Change(t.env, op))
	}
	if !ok || !h.state.next.IsZero() {
		return h.configure(t.scope(pbft.ClusterKeyspace, partMachine), op)
	}
	h.state.protocol = max(h.state.protocol, upgrade.Version)
	if t.control == nil {
		h.beginControl(t)
	}
	return placement.Result(nil)
}

// answerQuery answers a read that is meant for Options.Query, and reports whether
// it was one. It bypasses the read barrier: the answer describes this process,
// and is most needed when the replica lags or the group has no quorum.
func (h *Host) answerQuery(client auth.PublicKey, q *pbft.Read) bool {
	if h.o.Query == nil || len(q.Ops) != 1 || !bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		return false
	}
	result := h.spaceReport(client, q.Ops[0])
	if result == nil {
		result = h.o.Query(q.Ops[0])
	}
	if result == nil {
		return false
	}
	answer := pbft.ReadAnswer{Nonce: q.Nonce, Items: []pbft.ReadItem{{Digest: pbft.ResultDigest(result), Full: true, Result: result}}}
	h.o.Outbox.ToClient(client, answer.Frame(h.cfg, h.self))
	return true
}

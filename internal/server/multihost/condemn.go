package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Export is what a node hands over about a condemned group, besides its closed store.
type Export struct {
	Fence   directory.Signature // of directory.FenceStatement
	Records [][]byte            // of the group's host, oldest first
}

// Code implements codec.Value.
func (t *Export) Code(c *codec.Coder) {
	t.Fence.Code(c)
	codec.List(c, &t.Records, 1<<26, func(record *[]byte, c *codec.Coder) {
		c.Bytes(record, 16<<20)
		c.Require(len(*record) > 0)
	})
}

// fenced reports whether the replica has stopped for good. It keeps its records and rows.
func (r *Replica) fenced() bool { return r.joined.Successor != 0 }

// fenceCondemned stops taking part in condemned groups, and signs that once it is durable.
func (n *Node) fenceCondemned() {
	if self := n.dir.NodeOf(n.key); self != nil {
		for _, id := range self.Groups {
			if g := n.dir.Groups[id]; g.Condemned() && max(g.Seats.Of(n.key), g.Orders.Step.Next.Of(n.key)) >= 0 {
				n.fence(g)
			}
		}
	}
	n.replicas = slices.DeleteFunc(n.replicas, n.releaseFenced)
	for _, r := range n.replicas {
		if n.unexported(r) && n.synced >= r.joinedAt && r.export.due(&n.clock, 60*second) {
			signature := n.o.Signer.Sign(directory.FenceStatement(r.Group, r.joined.Successor, r.joined.Origin))
			r.exported = n.o.Fenced(r.Group, directory.Signature{Key: n.key, Bytes: signature}) == nil
		}
	}
}

func (n *Node) unexported(r *Replica) bool { return r.fenced() && !r.exported && n.o.Fenced != nil }

// owesExport reports whether the log has what a recovery needs and nothing else holds. A
// retired key must not stop then, because the next one starts with an empty log.
func (n *Node) owesExport() bool { return slices.ContainsFunc(n.replicas, n.unexported) }

// fence also covers a node that has not joined yet, which an older directory could invite.
func (n *Node) fence(g *directory.Group) {
	if j := n.joiner(g.ID); j != nil {
		j.closeLearner()
		n.joiners = slices.DeleteFunc(n.joiners, func(x *joiner) bool { return x == j })
	}
	var r *Replica
	if at := slices.IndexFunc(n.replicas, func(r *Replica) bool { return r.Group == g.ID }); at >= 0 {
		r = n.replicas[at]
	} else {
		r = n.addReplica(g.ID, History{Joined: &Joined{Origin: g.Origin}})
	}
	if r.Host != nil {
		r.history.Records = r.Host.Carry(r.store.Applied()) // in case the log is corrupt; see readBack
		r.resources.Close(r.Host.Close)
		r.onlyInLog = true
	}
	if !r.fenced() {
		r.Host, r.joined.Successor = nil, g.Successor
		r.joinedAt = n.appendOwn(r.joined.record(g.ID))
	}
}

// releaseFenced gives up a fenced replica once its group is replaced and no recovered
// state depends on a single copy any more.
func (n *Node) releaseFenced(r *Replica) bool {
	if !r.fenced() || !n.dir.Retired(r.Group) || n.dir.Recovering() {
		return false
	}
	n.floors[r.Group] = ^uint64(0)
	n.unused[r.Group] = n.appendOwn(leftRecord(r.Group, n.floors[r.Group]))
	return true
}

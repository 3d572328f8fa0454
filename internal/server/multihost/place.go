package multihost

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// placeReplicas joins and leaves groups as the directory says. A node whose key is
// retired deletes nothing: it finishes its epochs, and its next key can reuse the rows.
func (n *Node) placeReplicas() {
	for _, r := range n.replicas {
		if r.Host == nil && !r.fenced() && n.synced >= r.joinedAt && n.err == nil {
			if n.err = n.start(r); r.Host != nil {
				n.readClocks(n.timekeeper.readAt, n.timekeeper.host)
				r.Host.Begin(n.clock.now, r.Now())
			}
		}
	}
	for r := range n.Replicas {
		if g := n.dir.Group(r.Group); g == nil || g.Seats.Members.Epoch <= r.Config.Epoch {
			r.catchUp = backoff{}
		} else if r.catchUp.due(&n.clock, second) { // the members that it knows may all be gone
			n.out.multicast(g.Seats.Members, r.Group, &control.GetCheckpoint{Epoch: r.Config.Epoch})
		}
	}
	n.joiners = slices.DeleteFunc(n.joiners, func(j *joiner) bool { return !n.advanceJoiner(j) })
	self := n.dir.NodeOf(n.key)
	if self == nil || self.State == directory.Removed {
		return
	}
	if self.Key == n.key {
		n.leaveGroups(self)
	}
	for _, id := range self.Groups {
		hosted := slices.ContainsFunc(n.replicas, func(r *Replica) bool { return r.Group == id })
		if g := n.dir.Groups[id]; !hosted && n.joiner(id) == nil && n.unused[id] == 0 && n.invited(g) {
			n.joiners = append(n.joiners, &joiner{group: id, epoch: g.Origin.Epoch(n.cluster, id)})
			delete(n.unused, id)
			n.clock.soon()
		}
	}
}

// leaveGroups stops the dismissed replicas, and removes the stores that nothing needs.
func (n *Node) leaveGroups(self *directory.Node) {
	n.replicas = slices.DeleteFunc(n.replicas, func(r *Replica) bool { return r.Host != nil && n.dismissed(r) && n.leave(r) })
	for _, id := range slices.Sorted(maps.Keys(n.unused)) {
		if at := n.unused[id]; at != 0 && n.synced >= at || at == 0 && n.abandoned(self, id) {
			if err := n.o.Driver.Remove(id); !errors.Is(err, ErrStoreBusy) {
				n.err = cmp.Or(n.err, err)
				delete(n.unused, id)
			}
		}
	}
}

// abandoned reports whether a store may go that the log does not explain. A learner or an
// earlier key has left it, and it may be the export of a condemned group.
func (n *Node) abandoned(self *directory.Node, id uint64) bool {
	if n.dir.Retired(id) {
		return !n.dir.Recovering()
	}
	return n.dir.Group(id) != nil && !slices.Contains(self.Groups, id) && n.follower.directoryConfirmed()
}

// invited reports whether a group has, or is about to have, a seat that this key may take.
// A retired key takes a seat that it already has: the group may need its vote to replace it.
func (n *Node) invited(g *directory.Group) bool {
	offers := func(s directory.Seats) bool { return s.Of(n.key) >= 0 && s.Members.Epoch >= n.floors[g.ID] }
	return g != nil && (offers(g.Seats) || offers(g.Orders.Step.Next) && !n.dir.Key(n.key).Retired)
}

// takingSeat reports whether a host has yet to start in an epoch that is not known to be over.
func (n *Node) takingSeat() bool {
	return slices.ContainsFunc(n.replicas, func(r *Replica) bool { return r.Host == nil && !r.fenced() }) ||
		slices.ContainsFunc(n.joiners, func(j *joiner) bool {
			g := n.dir.Group(j.group)
			return g != nil && j.epoch.Config.Epoch <= g.Seats.Members.Epoch
		})
}

// dismissed reports whether a group is retired, or has ordered a slot without this replica.
func (n *Node) dismissed(r *Replica) bool {
	g := n.dir.Group(r.Group)
	if g == nil {
		return n.dir.Retired(r.Group)
	}
	return g.Seats.Members.Epoch >= r.Config.Epoch && (g.Seats.Of(n.key) < 0 || r.Host.Plane().Retired())
}

// leave stops a replica. Its rows stay until the log durably says that it has left.
func (n *Node) leave(r *Replica) bool {
	r.resources.Close(r.Host.Close)
	n.floors[r.Group] = r.Config.Epoch + 1
	n.unused[r.Group] = n.appendOwn(leftRecord(r.Group, n.floors[r.Group]))
	return true
}

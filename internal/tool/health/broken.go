package health

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Presence holds the node keys whose holders have answered.
type Presence map[auth.PublicKey]bool

// AskPresence asks every node, and every earlier key that still has a seat.
func AskPresence(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, timeout time.Duration) Presence {
	var nodes []route.Node
	present := Presence{}
	add := func(n route.Node) {
		if _, listed := present[n.Key]; !listed {
			nodes, present[n.Key] = append(nodes, n), false
		}
	}
	for _, n := range s.Nodes {
		if n.State != directory.Removed {
			add(route.Node{ID: n.ID, Node: n.Node})
		}
	}
	for _, g := range s.LiveGroups() {
		for _, seats := range []directory.Seats{g.Seats, g.Orders.Step.Next} {
			for seat, id := range seats.Nodes {
				add(route.Node{ID: id, Node: seats.Members.Nodes[seat]})
			}
		}
	}
	for i, answered := range Each(nodes, func(n route.Node) bool {
		asking, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_, err := conn.Ask(asking, n, 0, &control.GetProgress{})
		return err == nil
	}) {
		present[nodes[i].Key] = answered
	}
	return present
}

// Of returns the nodes that answer with the key of their seat.
func (p Presence) Of(seats directory.Seats) (ids []int) {
	for seat, id := range seats.Nodes {
		if p[seats.Members.Nodes[seat].Key] {
			ids = append(ids, id)
		}
	}
	return ids
}

// Broken reports whether a group is condemned, or too few of its members answer. If that holds
// only for its next members, it tries whether the group still orders operations.
func (p Presence) Broken(ctx context.Context, conn *admin.Conn, g *directory.Group, timeout time.Duration) bool {
	lacksQuorum := func(s directory.Seats) bool { return len(s.Nodes) > 0 && len(p.Of(s)) < s.Size().Quorum() }
	switch {
	case g.Condemned() || lacksQuorum(g.Seats):
		return true
	case !lacksQuorum(g.Orders.Step.Next):
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := conn.Order(ctx, g.ID, &control.Version{})
	return err != nil
}

// presenceTimeout is how long a node gets to answer, however patient the command is.
const presenceTimeout = 5 * time.Second

// PresenceTimeout returns the timeout for AskPresence and Broken, given that of a command.
func PresenceTimeout(timeout time.Duration) time.Duration { return min(timeout, presenceTimeout) }

// CheckRecovery refuses a recovery whose premises do not hold any more, as when nodes have
// returned while its proposal collected signatures.
func CheckRecovery(ctx context.Context, conn *admin.Conn, before *directory.Snapshot, x *directory.Recover, timeout time.Duration) error {
	const next = "run `tagma recover` again"
	present := AskPresence(ctx, conn, before, PresenceTimeout(timeout))
	if err := admin.Interrupted(ctx); err != nil {
		return err
	}
	for _, terms := range x.Groups {
		g := before.Group(terms.Group)
		for _, id := range slices.Concat(present.Of(g.Seats), present.Of(g.Orders.Step.Next)) {
			if slices.Contains(x.Destroyed, id) {
				return advice.Refuse(next, "node %d is declared destroyed, but it answers", id)
			}
		}
		if !present.Broken(ctx, conn, g, PresenceTimeout(timeout)) {
			return advice.Refuse(next, "group %d has its quorum and needs no recovery", g.ID)
		}
	}
	return admin.Interrupted(ctx)
}

// CompareReplacements compares the groups of a recovery with their successors.
func (i *Impact) CompareReplacements(s *directory.Snapshot, x *directory.Recover) {
	var before, after []*directory.Group
	for _, terms := range x.Groups {
		before, after = append(before, s.Group(terms.Group)), append(after, &directory.Group{ID: terms.Group, Seats: directory.Seats{Nodes: terms.Members}})
	}
	i.compareGroups(membersOf(s, before...), membersOf(s, after...))
	for _, terms := range x.Groups {
		if slices.ContainsFunc(terms.Members, func(id int) bool { return x.Gone(s.Group(terms.Group), s.Node(id)) }) {
			i.warn("Too few other nodes are left, so destroyed ones keep seats and count as faults. Replace them with `tagma node replace` next.")
			break
		}
	}
}

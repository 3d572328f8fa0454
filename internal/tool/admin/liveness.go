package admin

import (
	"context"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/transport"
)

// NodeKeys returns every node with its present key, and again with each earlier one that still has a seat.
func NodeKeys(s *directory.Snapshot) (nodes []route.Node) {
	listed := map[auth.PublicKey]bool{}
	add := func(n route.Node) {
		if !listed[n.Key] {
			nodes, listed[n.Key] = append(nodes, n), true
		}
	}
	for _, n := range s.Nodes {
		if n.State != directory.Removed {
			add(route.Node{ID: n.ID, Node: n.Node})
		}
	}
	for _, g := range s.LiveGroups() {
		for _, n := range Voters(g) {
			add(n)
		}
	}
	return nodes
}

// Voters returns a group's present and then its next members, with the keys of their seats.
func Voters(g *directory.Group) (nodes []route.Node) {
	for _, seats := range []directory.Seats{g.Seats, g.Orders.Step.Next} {
		for seat, id := range seats.Nodes {
			nodes = append(nodes, route.Node{ID: id, Node: seats.Members.Nodes[seat]})
		}
	}
	return nodes
}

// CheckFaulty limits the nodes whose signs of life a recovery ignores to f in each group. That
// takes the veto from liars, and never lets a group whose members all run count as lost.
func CheckFaulty(s *directory.Snapshot, faulty []int) error {
	for _, id := range faulty {
		if s.Node(id) == nil {
			return advice.Usage("see `tagma node ls`", "there is no node %d", id)
		}
	}
	for _, g := range s.LiveGroups() {
		named := slices.DeleteFunc(slices.Clone(g.Seats.Nodes), func(id int) bool { return !slices.Contains(faulty, id) })
		if f := g.Seats.Size().F(); len(named) > f {
			return advice.Usage("name fewer, and stop the others", "--faulty names %d members of group %d, which tolerates %d", len(named), g.ID, f)
		}
	}
	return nil
}

// Occupant is who answers at a node's address.
type Occupant int

// The occupants of an address.
const (
	Nobody   Occupant = iota
	SameKey           // the node has proven its key
	OtherKey          // a Tagma node with another key, to which it may have rotated
)

// Probe finds out who answers at a node's address before ctx ends. The node need not admit id.
func Probe(ctx context.Context, id *transport.Identity, n placement.Node) Occupant {
	inbox, verdict := transport.NewInbox(0), make(chan Occupant, 1)
	defer inbox.Close()
	var first sync.Once
	decide := func(o Occupant) { first.Do(func() { verdict <- o }) }
	defer transport.Dial(transport.DialOptions{Address: n.Address, Want: n.Key, Identity: id, Inbox: inbox,
		Up: func(*transport.Link) { decide(SameKey) },
		Event: func(e transport.Event) {
			switch e.Kind { // after any other failure the link tries again, because a busy node breaks handshakes off
			case transport.Unwelcome, transport.AtCapacity, transport.Overloaded:
				decide(SameKey)
			case transport.RefusedKey:
				decide(OtherKey)
			case transport.Unreachable, transport.BadALPN:
				decide(Nobody)
			}
		},
	}).Close()
	select {
	case o := <-verdict:
		return o
	case <-ctx.Done():
		return Nobody
	}
}

package directory

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Report records a newer status of a group, and asks for what follows from it.
func (d *Directory) Report(id uint64, s Status) {
	g := d.Group(id)
	if g == nil || g.Condemned() || s.Number <= g.Status.Number {
		return
	}
	g.Status = s
	if step := g.Orders.Step; step.Pending() && s.Step >= step.Number {
		if s.Epoch == step.Next.Members.Epoch {
			g.Offset = g.Config(&message.Config{}).NextOffset(step.Next.Members.Keys())
			for _, learner := range without(step.Next.Nodes, g.Seats.Nodes) {
				d.forget(NodeLearns, uint64(learner))
			}
			d.forget(GroupStep, id)
			g.Seats = step.Next
		}
		g.Orders.Step = Step{Number: step.Number}
	}
	d.steer(g)
	if g.Orders.Move.Number != 0 {
		d.advanceMove(g.Orders.Move)
	}
	d.startTask(id)
	d.takeObjection(g)
	d.advanceRestore()
}

// steer stores a group with the next step towards its wanted members. A pending step
// that no longer leads there is not replaced: the group may already have taken it.
func (d *Directory) steer(g *Group) {
	if g.Condemned() {
		return
	}
	next, step := d.nextStep(g), &g.Orders.Step
	switch {
	case step.Pending():
		if next.Pending() && next.Next.Members.Digest() == step.Next.Members.Digest() {
			step.Urgent = step.Urgent || next.Urgent
		} else {
			step.Drop = true
		}
	case next.Pending():
		next.Number = step.Number + 1
		*step = next
		if _, waiting := g.Learner(); waiting {
			d.editRetry(GroupStep, g.ID, func(r *Retry) { r.Since, r.Late = d.now, false })
		}
	default:
		g.Want = nil
	}
	d.putGroup(g)
}

// nextStep returns the one change of a seat that should come next, if any.
func (d *Directory) nextStep(g *Group) Step {
	old := g.Seats.Members
	members := &placement.Configuration{Epoch: old.Epoch + 1, Previous: old.Digest(), Nodes: slices.Clone(old.Nodes)}
	ids := slices.Clone(g.Seats.Nodes)
	down := map[int]*Node{} // the members that are, by ID
	for seat, id := range ids {
		n := d.Node(id)
		if n.Node != old.Nodes[seat] {
			members.Nodes[seat] = n.Node
			return Step{Next: Seats{members, ids}, Urgent: true}
		}
		if n.DownSince != 0 {
			down[id] = n
		}
	}
	// A liar can ignore probes and still vote, so until it is evicted its successor must be ready first.
	failed := func(id int) bool { return down[id] != nil && (down[id].State != Active || !d.Convicted(id)) }
	leaver := NextLeaver(ids, g.Want, failed)
	switch joiners, last := without(g.Want, ids), len(ids)-1; {
	case len(joiners) > 0 && leaver >= 0 && last > 0: // a group of one grows first, so that a member stays
		joiner := d.nextJoiner(g, ids[leaver], joiners)
		members.Nodes[leaver], ids[leaver] = d.Node(joiner).Node, joiner
		return Step{Next: Seats{members, ids}, Urgent: failed(g.Seats.Nodes[leaver])}
	case len(joiners) > 0:
		members.Nodes, ids = append(members.Nodes, d.Node(joiners[0]).Node), append(ids, joiners[0])
	case leaver >= 0:
		members.Nodes[leaver], ids[leaver] = members.Nodes[last], ids[last]
		members.Nodes, ids = members.Nodes[:last], ids[:last]
	case g.Want != nil && len(down) == 0 && g.Seats.NeedReordering() && protocol.Has(d.Protocol(), protocol.ZoneOutages):
		// This waits for all members, or the new epoch could start with a primary that is down.
		Alternate(members.Nodes, func(n placement.Node) string { return n.Zone })
		for seat, n := range members.Nodes {
			ids[seat] = g.Seats.Nodes[g.Seats.Of(n.Key)]
		}
	default:
		return Step{}
	}
	return Step{Next: Seats{members, ids}}
}

// NextLeaver returns the seat that is vacated next on the way to the wanted nodes: the first whose
// node has failed, or else the last. It is -1 if none is, or if want is nil.
func NextLeaver(seats, want []int, failed func(id int) bool) int {
	leaver := -1
	for seat, id := range seats {
		if want != nil && !slices.Contains(want, id) {
			if leaver = seat; failed(id) {
				break
			}
		}
	}
	return leaver
}

// updateNode stores a node and lets its groups follow.
func (d *Directory) updateNode(n *Node) {
	d.putNode(n)
	for _, id := range n.Groups {
		d.steer(d.Group(id))
	}
}

// advanceMove records what the two groups of a move have decided.
func (d *Directory) advanceMove(m Move) {
	source, target := d.Group(m.Source), d.Group(m.Target)
	is := func(g *Group, p Phase) bool { return g.Status.Move == m.Number && g.Status.Phase == p }
	switch {
	case m.Stage == Cancelled || m.Stage == Moved:
		if is(source, Clean) && is(target, Clean) {
			m = Move{}
		}
	case is(target, Open):
		m.Stage = Moved
		source.Ranges, target.Ranges = source.Ranges.Without(m.Ranges), target.Ranges.Union(m.Ranges)
		d.forget(GroupMoves, m.Source)
		d.forget(GroupMoves, m.Target)
	case is(source, Aborted), is(target, Aborted) && m.SourceLost:
		m.Stage = Cancelled
		d.moveFailed(m)
	case is(target, Aborted):
		m.Stage = Cancelling
	}
	d.putMove(m, source, target)
	d.startTask(source.ID)
	d.startTask(target.ID)
}

func (d *Directory) putMove(m Move, source, target *Group) {
	source.Orders.Move, target.Orders.Move = m, m
	d.putGroup(source)
	d.putGroup(target)
}

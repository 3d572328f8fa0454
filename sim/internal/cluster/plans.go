package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// notePlan records what a node's planner has made of a directory.
func (t *truth) notePlan(s *directory.Snapshot, p directory.Plan) {
	number := s.Head.Plans + 1
	if len(p) > 0 && !slices.ContainsFunc(t.plans[number], func(known directory.Plan) bool { return same(&known, &p) }) {
		t.plans[number] = append(t.plans[number], p)
	}
}

// checkPlan requires that one plan that a planner has made contains all that a plan has changed.
func (t *truth) checkPlan(old *directory.Snapshot) {
	if t.dir.Head.Plans == old.Head.Plans {
		return
	}
	taken := actionsBetween(old, t.dir)
	explains := func(p directory.Plan) bool {
		return !slices.ContainsFunc(taken, func(a directory.Action) bool {
			return !slices.ContainsFunc(p, func(b directory.Action) bool { return a.Tag() == b.Tag() && same(a, b) })
		})
	}
	// A command or the return of an evicted node may skip a number, also in the slot of a plan.
	returned := slices.ContainsFunc(old.Nodes, func(n *directory.Node) bool {
		return n.State == directory.Evicted && t.dir.Nodes[n.ID].State == directory.Active
	})
	judged := t.dir.Removals.Convictions+t.dir.Removals.Started > old.Removals.Convictions+old.Removals.Started // likewise
	explained := len(taken) == 0 && (returned || judged || t.dir.Head.LastCommand != old.Head.LastCommand)
	for number := old.Head.Plans + 1; number <= t.dir.Head.Plans; number++ {
		explained = explained || slices.ContainsFunc(t.plans[number], explains)
	}
	t.w.require(explained, "I13: a plan took effect that no planner made")
}

// actionsBetween returns the actions that the difference between two versions shows.
func actionsBetween(old, now *directory.Snapshot) (taken directory.Plan) {
	commanded := now.Head.LastCommand != old.Head.LastCommand // operators also start moves and replace groups
	for id := range now.Head.NextGroup {
		switch was, g := old.Group(id), now.Group(id); {
		case was == g, commanded && (was == nil || g == nil):
		case was == nil:
			taken = append(taken, &directory.CreateGroup{Nodes: g.Seats.Nodes})
		case g == nil:
			taken = append(taken, &directory.RetireGroup{Group: id})
		default:
			if g.Want != nil && !slices.Equal(g.Want, was.Want) {
				taken = append(taken, &directory.SetMembers{Group: id, Nodes: g.Want})
			}
			if g.Merging && !was.Merging {
				taken = append(taken, &directory.MergeGroup{Group: id})
			}
			if s, ok := g.Splitting(); ok && !s.Cancelled() && g.Orders.Task.Number > was.Orders.Task.Number {
				taken = append(taken, &directory.StartSplit{Group: id, After: g.Orders.Task.Number - 1, Split: s})
			}
			if m := g.Orders.Move; m.Number > was.Orders.Move.Number && !commanded {
				taken = append(taken, &directory.StartMove{Source: m.Source, Target: m.Target, Ranges: m.Ranges})
			}
		}
	}
	return taken
}

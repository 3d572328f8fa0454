package planner

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

const (
	minSpace    = 16   // each group keeps one part in so many of an equal share of the hash space
	maxPartners = 8    // groups that are tried for one move, in each order of rank
	maxAttempts = 1024 // groups for which one plan seeks a move
)

// need is a group that should give or take pieces.
type need struct {
	complaint
	group *group
	gives bool
}

// balanceMeasured plans the moves that the reports call for, and records why.
func (c *cluster) balanceMeasured(s *directory.Snapshot) {
	row := *cmp.Or(s.Balance, &directory.Balance{})
	state, reasons := directory.Reason{}, []directory.Reason(nil)
	if c.rebalance {
		state, reasons = c.movePieces(c.weigh(s.Policy))
	} else if s.Policy.Settings.Rebalance != 0 {
		state = row.State // a backup holds off moves
	}
	if len(c.plan)+len(c.edited) > 0 {
		state = directory.Reason{Finding: directory.Waiting}
	}
	drift := max(state.Percent-row.State.Percent, row.State.Percent-state.Percent)
	if s.Balance != nil && len(reasons) == 0 && state.Finding == row.State.Finding && drift <= row.State.Percent/10 {
		return // every change of the row is sent to all nodes
	}
	row.State, row.Moves = state, append(reasons, slices.DeleteFunc(slices.Clone(row.Moves), func(r directory.Reason) bool {
		return s.Group(r.Source) == nil || s.Group(r.Source).Orders.Move.Number == 0
	})...)
	row.Moves = row.Moves[:min(len(row.Moves), directory.MaxActions)]
	c.plan = append(c.plan, &row)
}

// known reports whether a group's figures will stay as they are reported.
func (g *group) known() bool {
	return g.row != nil && !g.row.Busy() && (len(g.row.Ranges) == 0 || g.report.Covers(g.row))
}

// idleGroups returns the groups that may start a move, and whether others are waited for.
// The amounts of a node are uncertain while those of any of its groups are.
func (c *cluster) idleGroups() (idle []*group, waiting bool) {
	for _, g := range c.groups {
		if g.available && !g.counted && (g.row.Busy() || g.weight != int64(g.row.Ranges.Size())) {
			return nil, true // its keyspaces have yet to land
		}
		if g.available && g.counted && !g.known() {
			waiting = true
			for _, n := range g.members {
				n.uncertain = true
			}
		}
	}
	for _, g := range c.groups {
		waiting = waiting || g.paused
		if g.available && g.counted && !g.paused && !slices.ContainsFunc(g.members, func(n *node) bool { return n.uncertain }) {
			idle = append(idle, g)
		}
	}
	return idle, waiting
}

// complaintOf says why a group should give or take pieces, at a tolerance. It takes some until
// it has so many positions.
func complaintOf(g *group, gives bool, tolerance, positions int64) complaint {
	worst := judge(g.members, gives, tolerance)
	if !gives && g.weight < positions {
		worst = worst.worse(complaint{directory.Reason{Finding: directory.TooFewRanges}, 1})
	}
	return worst
}

// movePieces starts a move for each group with a node outside the tolerance, the worst first,
// if one lowers the score. It returns the state of the cluster and the reasons for the moves.
func (c *cluster) movePieces(s *scale) (state directory.Reason, reasons []directory.Reason) {
	idle, waiting := c.idleGroups()
	var needs []need
	for _, g := range idle {
		for _, gives := range []bool{true, false} {
			if x := complaintOf(g, gives, s.tolerance, c.goal.weight/minSpace); x.excess > 0 {
				needs = append(needs, need{x, g, gives})
			}
		}
	}
	slices.SortStableFunc(needs, func(a, b need) int { return cmp.Compare(b.excess, a.excess) })
	ranked := rank(idle)
	for _, x := range needs[:min(len(needs), maxAttempts)] {
		if !c.mayStart(1) {
			waiting = true
			break
		}
		if x.complaint = complaintOf(x.group, x.gives, s.tolerance, c.goal.weight/minSpace); x.excess <= 0 || x.group.moving {
			continue
		}
		if t := c.bestTransfer(x, ranked, s); t != nil {
			t.shift(t.moved, int64(t.ranges.Size()), t.bytes, 1)
			t.source.moving, t.target.moving, x.Source = true, true, t.source.row.ID
			c.plan, reasons = append(c.plan, &directory.StartMove{Source: t.source.row.ID, Target: t.target.row.ID, Ranges: t.ranges}), append(reasons, x.Reason)
			c.running++
		}
	}
	if waiting {
		return directory.Reason{Finding: directory.Waiting}, reasons
	}
	return cmp.Or(judge(c.nodes, true, s.tolerance), judge(c.nodes, false, s.tolerance)).Reason, reasons
}

// rank orders groups by the bytes and by the load of their nodes and themselves, and by their
// positions, ascending.
func rank(groups []*group) (ranked [3][]*group) {
	for _, g := range groups {
		g.pressure = g.amounts
		for _, n := range g.members {
			g.pressure = g.pressure.plus(n.relative(), 1)
		}
	}
	ranked[2] = slices.SortedFunc(slices.Values(groups), lightestFirst)
	for i := range ranked[:2] {
		ranked[i] = slices.SortedStableFunc(slices.Values(groups), func(a, b *group) int { return cmp.Compare(a.pressure[i], b.pressure[i]) })
	}
	return ranked
}

// bestTransfer returns the move that lowers the score most for its size, among those with the emptiest or
// fullest groups, or nil. A move goes a little further than it must, so that noise does not start the next.
func (c *cluster) bestTransfer(x need, ranked [3][]*group, s *scale) (best *transfer) {
	needed := func(tolerance int64) bool {
		return complaintOf(x.group, x.gives, tolerance, c.goal.weight/4).excess > 0
	}
	for _, groups := range ranked {
		for i, tried := 0, 0; i < len(groups) && tried < maxPartners; i++ {
			source, target := x.group, groups[i]
			if !x.gives {
				source, target = groups[len(groups)-1-i], x.group
			}
			if source == target || source.moving || target.moving || !target.hasRoom(0) {
				continue
			}
			tried++
			t := c.newTransfer(source, target)
			t.forSpace = x.Finding == directory.TooFewRanges
			if c.fillTransfer(t, s, needed) && (best == nil || t.yield() > best.yield()) {
				best = t
			}
		}
	}
	return best
}

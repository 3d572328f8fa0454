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
	group   *group
	gives   bool
	counted figures
	excess  int64 // of its worst complaint
}

// held orders the groups of a node that has too little, so that the smallest takes first. After a join that is
// the new group. Any other would overload its remaining members, which would pass the pieces on.
func (x need) held() int64 {
	if x.gives {
		return 0
	}
	return x.group.amounts[0] + x.group.amounts[1]
}

// findings are what one plan makes of the reports.
type findings struct {
	state directory.Reason
	moves []directory.Reason // for those that it starts
	watch bool               // load calls for moves
}

// balanceMeasured plans the moves that the reports call for, and records why.
func (c *cluster) balanceMeasured(s *directory.Snapshot, now int64) {
	row := *cmp.Or(s.Balance, &directory.Balance{})
	var found findings
	watched := row.LoadSince != 0
	if c.rebalance {
		age := max(now-row.LoadSince, row.LoadSince-now) // the group's time may have been set back
		found = c.movePieces(c.weigh(s.Policy), watched, watched && age >= s.Policy.LoadPatience())
	} else if s.Policy.Settings.Rebalance != 0 {
		found.state = row.State // a backup holds off moves
	}
	if len(c.plan)+len(c.edited) > 0 || c.postponed {
		found.state = directory.Reason{Finding: directory.Waiting}
	}
	drift := max(found.state.Percent-row.State.Percent, row.State.Percent-found.state.Percent)
	if s.Balance != nil && len(found.moves) == 0 && found.watch == watched && found.state.Finding == row.State.Finding && drift <= row.State.Percent/10 {
		return // every change of the row is sent to all nodes
	}
	row.State, row.Moves = found.state, append(found.moves, slices.DeleteFunc(slices.Clone(row.Moves), func(r directory.Reason) bool {
		return s.Group(r.Source) == nil || s.Group(r.Source).Orders.Move.Number == 0
	})...)
	row.Moves, row.LoadSince = row.Moves[:min(len(row.Moves), directory.MaxActions)], 0
	if found.watch {
		row.LoadSince = 1 // the directory notes the time, because members plan at different ones
	}
	c.plan = append(c.plan, &row)
}

// known reports whether a group's figures will stay as they are reported.
func (g *group) known() bool {
	return g.row != nil && !g.row.Busy() && (len(g.row.Ranges) == 0 || g.report.Covers(g.row))
}

// landing reports whether the keyspaces of a group that is to own none have yet to arrive elsewhere.
func (c *cluster) landing() bool {
	return slices.ContainsFunc(c.groups, func(g *group) bool {
		return g.available && !g.counted && (g.row.Busy() || g.weight != int64(g.row.Ranges.Size()))
	})
}

// idleGroups returns the groups that may start a move, and whether others are waited for.
// The amounts of a node are uncertain while those of any of its groups are.
func (c *cluster) idleGroups() (idle []*group, waiting bool) {
	if c.landing() {
		return nil, true
	}
	for _, g := range c.groups {
		if g.available && g.counted && !g.known() {
			waiting = true
			for _, n := range g.members {
				n.uncertain = n.uncertain || !g.onlySplits()
			}
		}
	}
	for _, g := range c.groups {
		waiting = waiting || g.paused
		if g.available && g.counted && !g.paused && g.known() && !slices.ContainsFunc(g.members, func(n *node) bool { return n.uncertain }) {
			idle = append(idle, g)
		}
	}
	return idle, waiting
}

// complaintOf says why a group should give or take pieces for the sake of some of its members,
// at a tolerance. It takes some until it has so many positions.
func (x need) complaintOf(members []*node, tolerance, positions int64) complaint {
	worst := judge(members, x.gives, tolerance, x.counted)
	if !x.gives && x.group.weight < positions {
		worst = worst.worse(complaint{directory.Reason{Finding: directory.TooFewRanges}, 1})
	}
	return worst
}

// needs returns the groups with a node outside the tolerance, the worst first.
func (c *cluster) needs(idle []*group, s *scale, counted figures) (needs []need) {
	for _, g := range idle {
		for _, gives := range []bool{true, false} {
			x := need{group: g, gives: gives, counted: counted}
			if x.excess = x.complaintOf(g.members, s.tolerance, c.goal.weight/minSpace).excess; x.excess > 0 {
				needs = append(needs, x)
			}
		}
	}
	slices.SortStableFunc(needs, func(a, b need) int { return cmp.Or(cmp.Compare(b.excess, a.excess), cmp.Compare(a.held(), b.held())) })
	return needs[:min(len(needs), maxAttempts)]
}

// movePieces starts a move for each group in need, if one lowers the score. Load is a need only
// once it has lasted, so that a burst moves nothing. Shards split where moves are not enough.
func (c *cluster) movePieces(s *scale, watched, lasted bool) (found findings) {
	idle, waiting := c.idleGroups()
	loadOnly, counted, planned := figures{false, true}, figures{true, lasted}, len(c.plan)
	uneven := judge(c.nodes, true, s.tolerance, loadOnly).excess > 0 || judge(c.nodes, false, s.tolerance, loadOnly).excess > 0
	c.splitOversized(s, s.shardLimit*3/2)
	var fanning bool
	found.moves, fanning = c.runAhead(s, counted)
	ranked, needs := rank(idle), c.needs(idle, s, counted)
	if fanning {
		needs = slices.DeleteFunc(needs, func(x need) bool { return !x.gives })
	}
	for _, x := range needs {
		if !c.mayStart(1) {
			waiting = true
			break
		}
		if t := c.bestTransfer(x, ranked, s); t != nil {
			found.moves = append(found.moves, c.startTransfer(t))
		}
	}
	if len(found.moves) == 0 && 2*len(idle) >= c.goal.groups { // no move helps, and not for lack of partners
		for _, x := range needs {
			c.startSplit(x.group, c.reliefOf(x, s))
		}
	}
	c.splitOversized(s, s.shardLimit)
	found.watch = uneven && watched && (waiting || len(c.plan) > planned)
	if uneven && !lasted && !found.watch {
		found.watch = slices.ContainsFunc(c.needs(idle, s, bytesAndLoad), func(x need) bool {
			return c.bestTransfer(x, ranked, s) != nil || len(c.reliefOf(x, s)) > 0
		})
	}
	worst := cmp.Or(judge(c.nodes, true, s.setting, bytesAndLoad), judge(c.nodes, false, s.setting, bytesAndLoad))
	if found.state = worst.Reason; waiting || worst.excess > 0 && s.tolerance > s.setting {
		found.state = directory.Reason{Finding: directory.Waiting}
	}
	return found
}

// startTransfer plans a move, and returns its reason.
func (c *cluster) startTransfer(t *transfer) directory.Reason {
	t.shift(t.moved, int64(t.ranges.Size()), t.bytes, 1)
	t.target.incoming += t.bytes
	t.source.moving, t.target.moving, t.reason.Source = true, true, t.source.row.ID
	c.plan = append(c.plan, &directory.StartMove{Source: t.source.row.ID, Target: t.target.row.ID, Ranges: t.ranges})
	c.running++
	return t.reason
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
// fullest groups, or nil.
func (c *cluster) bestTransfer(x need, ranked [3][]*group, s *scale) (best *transfer) {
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
			if t := c.newTransfer(source, target); c.meets(t, x, s) && (best == nil || t.yield() > best.yield()) {
				best = t
			}
		}
	}
	return best
}

// meets fills a transfer, and reports whether it is worth a move and helps the node that its reason
// names. It cannot help the members of both groups. A move goes a little further than it must, so that
// noise does not start the next.
func (c *cluster) meets(t *transfer, x need, s *scale) bool {
	helped := t.takers
	if x.gives {
		helped = t.givers
	}
	before := x.complaintOf(helped, s.tolerance, c.goal.weight/minSpace)
	t.forSpace = before.Finding == directory.TooFewRanges
	needed := func(tolerance int64) bool { return x.complaintOf(helped, tolerance, c.goal.weight/4).excess > 0 }
	if before.excess <= 0 || !c.fillTransfer(t, s, needed) {
		return false
	}
	x.counted = figures{x.counted[0] && t.moved[0] > 0, x.counted[1] && t.moved[1] > 0}
	met := x.complaintOf(helped, s.tolerance, c.goal.weight/minSpace)
	t.reason = met.Reason
	return met.excess > 0
}

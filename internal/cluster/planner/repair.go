package planner

import (
	"cmp"
	"slices"
)

// repairGroups makes the changes of members that do not depend on rebalancing.
// Groups with a failed member come first.
func (c *cluster) repairGroups() {
	canMerge := c.rebalance && slices.ContainsFunc(c.groups, func(g *group) bool { return c.canReceive(g) && g.row.Status.Number != 0 })
	var urgent, planned []*group
	for _, g := range c.groups {
		switch {
		case !g.available:
		case slices.ContainsFunc(g.members, func(n *node) bool { return g.mustLose(n) && (!n.up() || !g.seated(n)) }):
			urgent = append(urgent, g)
		case canMerge && !g.counted && !g.first && !g.stuck: // merging frees all its members
		case len(g.members) != c.size || slices.ContainsFunc(g.members, g.mustLose):
			planned = append(planned, g)
		}
	}
	c.repairEach(urgent)
	c.repairEach(planned)
}

func (c *cluster) repairEach(groups []*group) {
	failed := c.newFailedSearches()
	for _, g := range groups {
		if !g.edited && (!c.fits(1) || !g.row.Resizing() && (!c.mayStart(1) || failed.ruleOut(g))) {
			continue
		}
		if members := c.repaired(g); len(members) != len(g.members) || len(without(members, g.members...)) > 0 {
			c.setMembers(g, members)
		}
		if !c.sized || len(g.members) >= c.size && !slices.ContainsFunc(g.members, g.mustLose) {
			continue
		}
		failed.add(g)
		if !g.stuck || g.first { // otherwise room for its keyspaces would do
			c.awaitSeats(g)
		}
	}
}

// repaired returns the members that a group should have. It keeps its size if too few nodes allow it to grow.
func (c *cluster) repaired(g *group) []*node {
	if members := c.choose(g, c.size); len(members) >= c.size {
		return members
	}
	return c.choose(g, len(g.row.Seats.Nodes))
}

// mustLose reports whether a wanted member has to be replaced. A learner with a full disk fetches nothing.
func (g *group) mustLose(n *node) bool {
	return !n.active() || (!n.up() || n.full()) && !g.seated(n) || n == g.late || n == g.expelled
}

// choose returns up to size members, with as few changes as possible. A member
// that should leave stays while no node can replace it.
func (c *cluster) choose(g *group, size int) []*node {
	members := slices.DeleteFunc(slices.Clone(g.members), g.mustLose)
	for len(members) > size {
		members = without(members, slices.MaxFunc(members, func(a, b *node) int {
			return cmp.Or(trueFirst(a.up(), b.up()), trueFirst(g.seated(a), g.seated(b)),
				cmp.Compare(c.pool.conflict(a, members), c.pool.conflict(b, members)), cmp.Compare(a.level(), b.level()), cmp.Compare(a.ID, b.ID))
		}))
	}
	current := c.lookup(g.row.Seats.Nodes)
	slices.SortFunc(current, func(a, b *node) int {
		return cmp.Or(trueFirst(a.up(), b.up()), trueFirst(a.active(), b.active()), cmp.Compare(a.ID, b.ID))
	})
	for _, n := range without(current, members...) {
		// A member that was to leave stays after all, unless its successor is on its host and another node fits better.
		if len(members) < size && !n.unfit() && c.sparingHost(g, members, n) == n {
			members = append(members, n)
		}
	}
	members = c.refill(g, members, size)
	members = append(members, without(current, members...)...)
	return members[:min(size, len(members))]
}

// fill adds the best nodes until there are size members or no candidates.
func (c *cluster) fill(g *group, members []*node, size int) []*node {
	for len(members) < size {
		n := c.pool.best(g, members)
		if n == nil {
			break
		}
		members = append(members, n)
	}
	return members
}

package planner

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/directory"
)

// retireGroups removes the empty groups that have merged or cannot work.
func (c *cluster) retireGroups() {
	c.groups = slices.DeleteFunc(c.groups, func(g *group) bool {
		if g.first || len(g.row.Ranges) > 0 || g.row.Orders.Move.Number != 0 || !c.fits(1) {
			return false
		}
		failedStart := g.row.Status.Number == 0 && slices.ContainsFunc(g.members, (*node).unfit)
		if g.row.Merging || !g.available || failedStart {
			c.plan = append(c.plan, &directory.RetireGroup{Group: g.row.ID})
			return true
		}
		return false
	})
}

func (c *cluster) surplusGroups() int {
	return count(c.groups, func(g *group) bool { return g.counted }) - c.goal.groups
}

// mergeGroups marks the surplus groups that are cheapest to dissolve.
func (c *cluster) mergeGroups() {
	surplus := c.surplusGroups()
	if surplus <= 0 {
		return
	}
	type candidate struct {
		*group
		cost int64
	}
	var candidates []candidate
	for _, g := range c.groups {
		if g.counted && g.available && !g.first {
			candidates = append(candidates, candidate{g, g.mergeCost()})
		}
	}
	slices.SortFunc(candidates, func(a, b candidate) int { return cmp.Or(cmp.Compare(a.cost, b.cost), cmp.Compare(b.row.ID, a.row.ID)) })
	for _, g := range candidates[:min(surplus, len(candidates))] {
		if !c.fits(1) {
			return
		}
		c.plan = append(c.plan, &directory.MergeGroup{Group: g.row.ID})
		for _, n := range g.members {
			c.pool.release(n, g.group)
		}
		g.counted = false
	}
}

// mergeCost estimates the extra copying that dissolving a group causes. A member
// that leaves anyway saves one copy. The others should take over its remaining
// seats, and each one that already shares most of those costs a copy more.
func (g *group) mergeCost() int64 {
	copies := count(g.members, (*node).active)
	if at := slices.IndexFunc(g.members, func(n *node) bool { return !n.active() }); at >= 0 {
		seats := g.members[at].seats
		copies += count(g.members, func(n *node) bool { return n.active() && 2*len(without(seats, n.seats...)) < len(seats) })
	}
	return g.weight * int64(copies)
}

// createGroups seats the missing groups on the emptiest nodes.
func (c *cluster) createGroups() {
	for missing := -c.surplusGroups(); missing > 0 && c.mayStart(1); missing-- {
		g := &group{counted: true, available: true, flexible: true}
		members := c.fill(g, nil, c.size)
		if len(members) < c.size {
			return
		}
		c.groups = append(c.groups, g)
		c.setMembers(g, members)
	}
}

// seatPrimary returns the members of a new group, starting with the one that should lead it.
func (g *group) seatPrimary(preferredZone string) []int {
	preferred := func(n *node) bool { return preferredZone == "" || n.Zone == preferredZone }
	primary := slices.MinFunc(g.members, func(a, b *node) int {
		return cmp.Or(trueFirst(preferred(a), preferred(b)), cmp.Compare(a.primaries, b.primaries))
	})
	primary.primaries++
	at := slices.Index(g.members, primary)
	return ids(slices.Concat(g.members[at:], g.members[:at]))
}

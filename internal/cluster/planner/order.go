package planner

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// inStepOrder returns a group's planned members, with the newcomers in an order that keeps the
// spread after each step. The directory seats them in that order, one at a time, so two
// replacements within two zones could otherwise put a member too many in one of them meanwhile.
func (c *cluster) inStepOrder(g *group) []*node {
	current := c.lookup(g.row.Seats.Nodes)
	joiners, members := without(g.members, current...), slices.Clone(g.members)
	failed := func(id int) bool { n := c.nodes[id]; return !n.up() && (!n.active() || !n.convicted) }
	for at, n := range members {
		if g.seated(n) {
			continue
		}
		if seat := directory.NextLeaver(ids(current), ids(g.members), failed); seat >= 0 {
			current = slices.Delete(current, seat, seat+1)
		}
		members[at] = slices.MinFunc(joiners, func(a, b *node) int { return cmp.Compare(c.pool.conflict(a, current), c.pool.conflict(b, current)) })
		joiners, current = without(joiners, members[at]), append(current, members[at])
	}
	return members
}

// reorderSeats names the present members of each group whose consecutive primaries share a zone.
// The directory then reorders them, as it does after every change of members.
func (c *cluster) reorderSeats() {
	for _, g := range c.groups {
		if g.row != nil && g.flexible && !g.edited && (g.counted || g.first) && g.row.Seats.NeedReordering() && c.mayStart(1) {
			c.setMembers(g, g.members)
		}
	}
}

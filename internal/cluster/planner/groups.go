package planner

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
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

// seatPrimary returns the members of a new group, starting with the one that should lead it,
// and with consecutive primaries in different zones.
func (g *group) seatPrimary(preferredZone string) []int {
	preferred := func(n *node) bool { return preferredZone == "" || n.Zone == preferredZone }
	primary := slices.MinFunc(g.members, func(a, b *node) int {
		return cmp.Or(trueFirst(preferred(a), preferred(b)), cmp.Compare(a.primaries, b.primaries))
	})
	primary.primaries++
	at := slices.Index(g.members, primary)
	members := slices.Concat(g.members[at:], g.members[:at])
	directory.Alternate(members, func(n *node) string { return n.Zone })
	return ids(members)
}

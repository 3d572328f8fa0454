package planner

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Deal describes the groups of a restored or recovered cluster, which need members before a planner runs.
type Deal struct {
	Nodes         []*directory.Node // by ID, without Groups; only active ones get seats
	Units         []int             // by node ID: its capacity
	Size          int
	PreferredZone string
	// Wanted has, for group 0 and each other group, the nodes that it takes first if the rules allow. A list may be
	// empty or longer than Size. If group 0 admits the first Size, it takes them whatever their fault domains,
	// because its members get the first node IDs, on which scripts rely. The planner spreads it once the cluster runs.
	Wanted [][]int
}

// Seats returns the members of each group, or nil if too few nodes may join one. A group that gets the
// first of its wanted nodes keeps their order.
func (d Deal) Seats() [][]int {
	c, settings := projectNew(d.Nodes, d.Size), directory.DefaultSettings()
	for id, units := range d.Units {
		c.nodes[id].capacity.Units = units
	}
	c.limit, c.groups = 2*len(d.Wanted), []*group{{first: true}}
	c.survey(&settings)
	for _, wanted := range d.Wanted[1:] {
		c.groups = append(c.groups, &group{counted: true, available: true, flexible: len(wanted) == 0})
	}
	for i, g := range c.groups { // first, so that the vacant seats go to the nodes that remain emptiest
		wanted := c.lookup(d.Wanted[i])
		leading := wanted[:min(len(wanted), c.size)]
		if g.first && !slices.ContainsFunc(leading, func(n *node) bool { return !g.admits(n) }) {
			c.setMembers(g, leading)
		} else {
			c.setMembers(g, c.takeWanted(g, nil, wanted, 0))
		}
	}
	for i, g := range c.groups {
		members := slices.Clone(g.members)
		for len(members) < c.size {
			best := c.pool.best(g, members)
			if best == nil {
				return nil
			}
			members = c.takeWanted(g, members, append(c.lookup(d.Wanted[i]), best), c.pool.conflict(best, members))
		}
		c.setMembers(g, members)
	}
	c.balanceSeats()
	seats := make([][]int, len(c.groups))
	for i, g := range c.groups {
		if first := d.Wanted[i][:min(c.size, len(d.Wanted[i]))]; len(without(ids(g.members), first...)) == 0 {
			seats[i] = first
			c.nodes[first[0]].primaries++
		} else {
			seats[i] = g.seatPrimary(d.PreferredZone)
		}
	}
	return seats
}

// takeWanted adds to a group's members those of some nodes that have at most a rating of conflict.
func (c *cluster) takeWanted(g *group, members, wanted []*node, rating int) []*node {
	for _, n := range wanted {
		if len(members) < c.size && g.admits(n) && !slices.Contains(members, n) && c.pool.conflict(n, members) <= rating {
			members = append(members, n)
		}
	}
	return members
}

// Rules rates the nodes of a running cluster for a group that a recovery founds.
type Rules struct{ c *cluster }

// RulesOf returns the rules that the planner applies to a directory.
func RulesOf(s *directory.Snapshot) Rules {
	c := project(s, true)
	c.survey(&s.Policy.Settings)
	return Rules{c}
}

// Conflict is 0 if a node's organisation, zone and host have room beside some members, and is higher the worse it fits.
func (r Rules) Conflict(id int, members []int) int {
	return r.c.pool.conflict(r.c.nodes[id], r.c.lookup(members))
}

// Level is a node's number of seats, adjusted for its capacity. The lowest is served first.
func (r Rules) Level(id int) int { return r.c.nodes[id].level() }

// HasRoom reports whether a node's disk allows it another seat.
func (r Rules) HasRoom(id int) bool { return r.c.nodes[id].hasRoom(0) }

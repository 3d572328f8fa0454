package planner

import (
	"cmp"
	"slices"
)

// spreadGroups replaces members that share a fault domain with too many others.
func (c *cluster) spreadGroups() {
	c.pool.searched = 0
	for _, g := range c.groups {
		if !g.flexible || !g.counted && !g.first || !slices.ContainsFunc(g.members, func(n *node) bool { return c.pool.conflict(n, g.members) > 0 }) {
			continue
		}
		for _, n := range slices.SortedFunc(slices.Values(g.members), fullestFirst) {
			if !c.mayStart(1) || c.pool.searched > maxSearch {
				return
			}
			others := without(g.members, n)
			if rating := c.pool.conflict(n, others); rating > 0 {
				if joiner := c.pool.best(g, others); joiner != nil && c.pool.conflict(joiner, others) < rating && !c.pool.awaitsOthers(joiner) {
					c.replace(g, n, joiner)
				}
			}
		}
	}
}

func fullestFirst(a, b *node) int {
	return cmp.Or(cmp.Compare(b.level(), a.level()), cmp.Compare(b.ID, a.ID))
}

// maxFailures is how many nodes of one domain, with equally many seats, may fail
// to give one away before the search skips the rest.
const maxFailures = 16

// balanceSeats passes seats from the fullest nodes to nodes with at least two fewer.
func (c *cluster) balanceSeats() {
	// A group that is changing may offer a direct transfer later, at half the cost of a relay.
	mayRelay := !slices.ContainsFunc(c.groups, func(g *group) bool {
		return g.row != nil && g.available && (g.row.Resizing() || g.row.Status.Number == 0)
	})
	c.pool.searched = 0
	for seats := len(c.pool.bySeats) - 1; seats >= 2; seats-- {
		failures := map[domain]int{}
		for _, n := range c.pool.bySeats[seats] {
			if !c.mayStart(2) || c.pool.searched > maxSearch {
				return
			}
			if n.level() != seats || failures[c.pool.class(n)] >= maxFailures {
				continue
			}
			if !c.hasNodeWith(seats - 2) {
				return
			}
			if c.goal.tooManySeats(n) {
				if !c.transferSeat(n, seats-2) && (!mayRelay || !c.relaySeat(n)) {
					failures[c.pool.class(n)]++
				}
			} else {
				c.transferSeat(n, min(seats-2, c.goal.sparseSeats()))
			}
		}
	}
}

func (c *cluster) hasNodeWith(maxSeats int) bool {
	for range c.pool.emptiest(maxSeats) {
		return true
	}
	return false
}

// movableSeats returns the groups that a node may leave, the cheapest first.
func (n *node) movableSeats() []*group {
	seats := slices.DeleteFunc(slices.Clone(n.seats), func(g *group) bool { return !g.flexible })
	slices.SortStableFunc(seats, func(a, b *group) int {
		return cmp.Or(trueFirst(!a.seated(n), !b.seated(n)), trueFirst(!a.first, !b.first), trueFirst(!a.edited, !b.edited),
			cmp.Compare(a.misfit, b.misfit), cmp.Compare(a.weight, b.weight))
	})
	return seats
}

// transferSeat gives one seat of a node to another that has at most maxSeats.
func (c *cluster) transferSeat(n *node, maxSeats int) bool {
	for _, g := range n.movableSeats() {
		if joiner := c.pool.successor(g, n, maxSeats); joiner != nil {
			c.replace(g, n, joiner)
			return true
		}
	}
	return false
}

// relaySeat gives a seat to a node that passes on one of its own, for when
// fault domains keep the emptiest nodes out of all the groups of n.
func (c *cluster) relaySeat(n *node) bool {
	domains := c.pool.domains(n.level() - 2)
	budget := c.pool.searched + maxSearch/256
	for _, g := range n.movableSeats() {
		others := without(g.members, n)
		for relay := range c.pool.emptiest(n.level() - 1) {
			if c.pool.searched > budget {
				return false
			}
			if c.pool.succeeds(g, others, n, relay) && c.pool.hasSeatFor(relay, domains) && c.transferSeat(relay, n.level()-2) {
				c.replace(g, n, relay)
				return true
			}
		}
	}
	return false
}

package planner

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

const (
	seatsPerNode   = directory.SeatsPerUnit // of capacity 1
	dedicatedAbove = 64                     // nodes, above which group 0 keeps only the directory
	extraSeat      = 100 / seatsPerNode     // in percent of a node's share
)

// goal is the balanced cluster, with the deviations that the tolerance allows.
// Loads and weights are in positions of the hash space.
type goal struct {
	groups int // that own a share
	seats  int // the level of the fullest node
	raised int // the level of an empty node of capacity 1

	standingIn bool  // the present nodes hold the seats of absent ones
	allQuotas  int64 // of the present nodes, and of the absent ones that have no successor

	minLoad, maxLoad             int64
	minWeight, weight, maxWeight int64

	// How far one move may leave its source below weight, and its target above. Without
	// this slack, one join or drain would exchange a sliver with every group.
	undershoot, overshoot int64
}

// setGoal returns the spread of the present nodes.
//
// Dissolving a group copies about as much as repairing a node does, and so does creating it again.
// The number of groups therefore changes only when it leaves the range from what the running nodes
// need to what all nodes could hold. Absent nodes keep their place in that, and in the limits on
// fault domains. Until they return, are removed or have successors, the others stand in for them,
// and the tolerance allows for the extra seat.
func (c *cluster) setGoal(present, absent []*node, tolerance int64) *spread {
	awaited := c.withoutSuccessors(absent)
	awaited, absent = awaited[:min(len(awaited), len(present))], absent[:min(len(absent), len(present))] // so that the others get at most twice their seats
	c.setQuotas(slices.Concat(present, absent))
	most, all := c.groupsFor(slices.Concat(present, absent)), slices.Concat(present, awaited)
	allQuotas, _ := c.setQuotas(all)
	whole, neededByAll := newSpread(c.nodes, all, c.size), c.groupsFor(all)
	quotas, raised := c.setQuotas(present)
	s, needed := whole.except(awaited), c.groupsFor(slices.DeleteFunc(slices.Clone(present), (*node).unfit))
	if raised == 0 {
		neededByAll = whole.trim(neededByAll, c.size)
		needed = min(needed, s.trim(c.groupsFor(present), c.size), neededByAll)
	}
	groups := max(needed, min(count(c.groups, func(g *group) bool { return g.counted }), most))
	standingIn := len(absent) > 0 && groups > needed || len(awaited) > 0 && groups >= neededByAll
	if standingIn {
		tolerance += extraSeat
	}
	c.goal = newGoal(groups, len(present), quotas, raised, c.size, tolerance)
	c.goal.standingIn, c.goal.allQuotas = standingIn, int64(allQuotas)
	return s
}

// withoutSuccessors returns the absent nodes whose place no later node of the same zone has taken.
//
// The directory records when a node got its key, and not when it was added. A rotation can therefore
// make a node look like a successor. That only brings back the usual rules on spread and balance early.
func (c *cluster) withoutSuccessors(absent []*node) []*node {
	if len(absent) == 0 {
		return nil
	}
	byZone := map[string][]*node{} // ascending by ID
	for _, n := range c.nodes {
		if n.active() || n.absent() { // a successor may have failed in turn
			byZone[n.Zone] = append(byZone[n.Zone], n)
		}
	}
	latestFirst := slices.SortedStableFunc(slices.Values(absent), func(a, b *node) int { return cmp.Compare(b.DownSince, a.DownSince) })
	return slices.DeleteFunc(latestFirst, func(n *node) bool {
		left := byZone[n.Zone]
		if newest := left[len(left)-1]; n.up() || newest.ID <= n.ID || newest.KeySince <= n.DownSince {
			return false
		}
		byZone[n.Zone] = left[:len(left)-1]
		return true
	})
}

// groupsFor returns how many groups the quotas of some nodes fill.
func (c *cluster) groupsFor(nodes []*node) int {
	if len(nodes) <= c.size {
		return 1
	}
	seats := 0
	for _, n := range nodes {
		seats += n.quota
	}
	return seats / c.size
}

func newGoal(groups, nodes, quotas, raised, size int, tolerance int64) goal {
	g := goal{groups: groups, raised: raised}
	nodes, quotas = max(nodes, size), max(quotas, seatsPerNode*size)
	seats := max(1, (g.groups*size-quotas+seatsPerNode*nodes+nodes-1)/nodes) // of a node of capacity 1
	g.seats = seats + raised
	mean := directory.Space * int64(size) * seatsPerNode / int64(quotas)
	g.minLoad, g.maxLoad = mean*100/(100+2*tolerance), mean*(100+tolerance)/100
	g.weight = directory.Space / int64(g.groups)
	g.minWeight = g.weight * 100 / (100 + 2*tolerance)
	g.maxWeight = max(g.maxLoad/int64(seats), g.weight+g.weight/256+2)
	g.undershoot, g.overshoot = g.weight*tolerance/(100+tolerance), (g.maxWeight-g.weight)*9/10
	return g
}

func (g *goal) overloaded(n *node) bool { return n.load()*seatsPerNode > g.maxLoad*int64(n.quota) }

// tooManySeats reports whether a node exceeds the tolerance with more than its share of seats.
// While nodes stand in for others, seats go only to underused nodes, or a repair would copy them twice.
func (g *goal) tooManySeats(n *node) bool {
	return !g.standingIn && n.level() > g.seats && (int64(len(n.seats))*g.weight*seatsPerNode > g.maxLoad*int64(n.quota) || g.overloaded(n))
}

// sparseSeats returns the highest level at which a node is underused.
func (g *goal) sparseSeats() int { return int(g.minLoad/g.weight) + g.raised }

package planner

import "github.com/tagma-db/tagma/internal/cluster/directory"

const (
	seatsPerNode   = directory.SeatsPerUnit // of capacity 1
	dedicatedAbove = 64                     // nodes, above which group 0 keeps only the directory
)

// goal is the balanced cluster, with the deviations that the tolerance allows.
// Loads and weights are in positions of the hash space.
type goal struct {
	groups int // that own a share
	seats  int // the level of the fullest node
	raised int // the level of an empty node of capacity 1

	minLoad, maxLoad             int64
	minWeight, weight, maxWeight int64

	// How far one move may leave its source below weight, and its target above. Without
	// this slack, one join or drain would exchange a sliver with every group.
	undershoot, overshoot int64
}

func newGoal(nodes, quotas, raised, size int, tolerance int64, s *spread) goal {
	g := goal{groups: 1, raised: raised}
	if nodes, quotas = max(nodes, size), max(quotas, seatsPerNode*size); raised > 0 {
		g.groups = quotas / size
	} else if nodes > size {
		g.groups = s.trim(quotas/size, size)
	}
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
func (g *goal) tooManySeats(n *node) bool {
	return n.level() > g.seats && (int64(len(n.seats))*g.weight*seatsPerNode > g.maxLoad*int64(n.quota) || g.overloaded(n))
}

// sparseSeats returns the highest level at which a node is underused.
func (g *goal) sparseSeats() int { return int(g.minLoad/g.weight) + g.raised }

package planner

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Removals says where the removals of convicted nodes stand. It applies the rules of a repair, so a removal
// counts as running only while the planner can carry it out. It is not safe for concurrent use.
type Removals struct {
	s *directory.Snapshot
	c *cluster // nil until it is needed, which it never is without a conviction
}

// RemovalsOf returns the removals of a directory. Without reports, a disk below directory.Tight has room for any group.
func RemovalsOf(s *directory.Snapshot) *Removals { return &Removals{s: s} }

func (r *Removals) projected() *cluster {
	if r.c == nil {
		r.c = project(r.s, false)
		r.c.readReports(r.s.Loads)
		r.c.survey(&r.s.Policy.Settings)
	}
	return r.c
}

// State returns where the removal for a conviction stands.
func (r *Removals) State(x *directory.Conviction) directory.RemovalState {
	return r.s.RemovalIf(x, r.canProgress)
}

// Next returns the conviction whose removal should start now, or nil. Equivocations come first, and then the oldest.
func (r *Removals) Next() *directory.Conviction {
	for _, allSeats := range []bool{true, false} {
		for _, x := range r.s.Convictions() {
			if x.TakesAllSeats() == allSeats && r.State(x) == directory.RemovalDue {
				return x
			}
		}
	}
	return nil
}

// canProgress reports whether a removal can take a seat. x may be nil.
//
// A replacement that has begun always counts, because the directory starts no other removal beside it.
func (r *Removals) canProgress(x *directory.Conviction) bool {
	return slices.ContainsFunc(r.s.ForfeitedSeats(x), func(row *directory.Group) bool {
		c := r.projected()
		g, liar := *c.group(row.ID), c.nodes[x.Node]
		g.expelled = liar
		return row.Replaces(x.Node) || g.available && !slices.Contains(c.repaired(&g), liar)
	})
}

// Obstacle is the reason for directory.RemovalNoSpare.
type Obstacle uint8

// Obstacles, from the one that is hardest to remove.
const (
	NoQuorum Obstacle = iota // in any of the groups whose seat the node has forfeited
	NoNode                   // outside those groups that may join one
	NoRoom                   // on the disks of the nodes that may
)

// Obstacle says why no node takes any of the seats that a conviction has forfeited.
func (r *Removals) Obstacle(x *directory.Conviction) (least Obstacle) {
	c := r.projected()
	for _, row := range r.s.ForfeitedSeats(x) {
		g := c.group(row.ID)
		if !g.available {
			continue
		}
		if slices.ContainsFunc(c.nodes, func(n *node) bool { return g.suits(n) && !slices.Contains(g.members, n) && !n.hasRoom(g.usage.Bytes) }) {
			return NoRoom
		}
		least = NoNode
	}
	return least
}

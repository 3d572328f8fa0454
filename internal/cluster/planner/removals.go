package planner

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Removals says where the removals of convicted nodes stand. It applies the rules of a repair, so a removal
// counts as running only while the planner can carry it out. It is not safe for concurrent use.
type Removals struct {
	s   *directory.Snapshot
	now int64
	c   *cluster // nil until it is needed, which it never is without a conviction
}

// RemovalsOf returns the removals of a directory at a time, as for Next.
// Without reports, a disk below directory.Tight has room for any group.
func RemovalsOf(s *directory.Snapshot, now int64) *Removals { return &Removals{s: s, now: now} }

func (r *Removals) projected() *cluster {
	if r.c == nil {
		r.c = project(r.s, false)
		r.c.readReports(r.s.Loads)
		r.c.openAccounts(r.s)
		r.c.backOff(r.s, r.now)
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

// Pending reports whether a removal would be due if every pause were over.
func (r *Removals) Pending() bool { return RemovalsOf(r.s, never).Next() != nil }

// canProgress reports whether a removal can take a seat. x may be nil.
//
// A replacement that has begun always counts, because the directory starts no other removal beside it.
func (r *Removals) canProgress(x *directory.Conviction) bool {
	return slices.ContainsFunc(r.s.ForfeitedSeats(x), func(row *directory.Group) bool {
		c := r.projected()
		g, liar := *c.group(row.ID), c.nodes[x.Node]
		g.expelled = liar
		hasSuccessor := g.available && !slices.Contains(c.repaired(&g), liar)
		return row.Replaces(x.Node) || hasSuccessor
	})
}

// Obstacle is the reason for directory.RemovalNoSpare.
type Obstacle uint8

// Obstacles, from the one that is hardest to remove.
const (
	NoQuorum    Obstacle = iota // in any of the groups whose seat the node has forfeited
	NoNode                      // outside those groups that may join one
	NoRoom                      // on the disks of the nodes that may
	Alternating                 // the disk reports of those that have room, so they have to wait
)

// Obstacle says why no node takes any of the seats that a conviction has forfeited.
func (r *Removals) Obstacle(x *directory.Conviction) (least Obstacle) {
	c := r.projected()
	for _, row := range r.s.ForfeitedSeats(x) {
		g := c.group(row.ID)
		if !g.available {
			continue
		}
		least = max(least, NoNode)
		for _, n := range c.nodes {
			switch {
			case !g.suits(n) || slices.Contains(g.members, n):
			case !n.hasRoomFor(g):
				least = max(least, NoRoom)
			case n.record == alternating:
				return Alternating
			}
		}
	}
	return least
}

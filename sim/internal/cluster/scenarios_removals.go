package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

// removalCoverage is what a campaign of removalsBesideFullDisks must reach.
var removalCoverage = []string{"seats taken from a node with another build", "removals without room", "removals held at the limit", "removals that waited for room"}

// removalsBesideFullDisks lets disks fill and empty, while nodes lie and name builds of their own. Every liar
// must lose the seats for which another node has room, up to the limit. The others must have the true reason.
func removalsBesideFullDisks(w *world) {
	w.removesLiars = true
	w.found(setup{nodes: 5 + w.random.IntN(5), groups: [][]int{firstFour, w.random.Perm(5)[:4]}, keyspaces: 1,
		settings: []string{"probe-interval", "5s", "evict-after", "1h"}})
	w.truth.verdicts.strict = true
	t := &prosecution{world: w, space: w.truth.spaces[0]}
	w.user(t.space).do(increment, longRow, mixed)
	var waiting []int
	for round := range 3 {
		t.fillDisks()
		if round == 0 || w.oneIn(2) {
			t.lieUnderAnotherBuild()
		}
		t.awaitDisks()
		t.awaitRemovals()
		if slices.ContainsFunc(waiting, func(id int) bool { return w.truth.verdicts.guilty[id].lostSeat }) {
			w.Coverage["removals that waited for room"]++
		}
		waiting = t.checkReasons()
	}
}

// fillDisks gives each disk a new level. In some rounds hardly any has room.
func (t *prosecution) fillDisks() {
	levels := pick(t.world, []int64{30, 68}, []int64{30, 68, 85, 95}, []int64{68, 85, 85, 85, 85, 95, 95, 95})
	for _, n := range t.nodes {
		n.usedPercent = pick(t.world, levels...)
	}
}

// awaitDisks waits until the directory has the level of every disk. It lowers one only after a minute.
func (t *prosecution) awaitDisks() {
	t.within(120*second, "the levels of the disks", func() bool {
		return !slices.ContainsFunc(t.nodes, func(n *node) bool {
			level := t.truth.dir.Capacity(n.id).Disk.Level
			return !n.lies() && (level >= directory.Tight) != (n.usedPercent >= directory.Tight.Percent())
		})
	})
}

func (t *prosecution) lieUnderAnotherBuild() {
	t.settle()
	n := pick(t.world, slices.DeleteFunc(slices.Clone(t.nodes), func(n *node) bool { return n.lies() || len(t.seatsOf(n.id)) == 0 })...)
	n.name = fmt.Sprint("build of node ", n.id)
	x := t.turn(n, lapse, pick(t.world, falseRoot, falseRoot, twoCheckpoints))
	t.awaitConviction(x)
	t.awaitLastLie(x)
}

// checkReasons judges what `status` says of the liars that still have forfeited seats. It returns those that wait for room and have lost none.
func (t *prosecution) checkReasons() (waiting []int) {
	s := t.truth.dir
	removals := planner.RemovalsOf(s, startWall+t.now)
	for _, x := range s.Convictions() {
		seats := s.ForfeitedSeats(x)
		if len(seats) == 0 {
			continue
		}
		state := removals.State(x)
		if state == directory.RemovalAtLimit {
			t.require(s.Removals.Nodes >= max(1, len(s.Nodes)/4), "removal: node %d is said to be at the limit", x.Node)
			t.Coverage["removals held at the limit"]++
			continue
		}
		spare := slices.ContainsFunc(seats, func(g *directory.Group) bool {
			return slices.ContainsFunc(s.Nodes, func(n *directory.Node) bool { return fit(s, n) && !slices.Contains(g.Seats.Nodes, n.ID) })
		})
		t.require(state == directory.RemovalNoSpare, "removal: node %d keeps a seat, and its removal is %v", x.Node, state)
		t.require((removals.Obstacle(x) == planner.NoRoom) == spare, "removal: node %d keeps a seat for the false reason %d", x.Node, removals.Obstacle(x))
		if spare && !t.truth.verdicts.guilty[x.Node].lostSeat {
			t.Coverage["removals without room"]++
			waiting = append(waiting, x.Node)
		}
	}
	return waiting
}

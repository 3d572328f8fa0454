package planner_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// withSpares returns one group on nodes 0 to 3, and nodes without a seat.
func withSpares(t *testing.T, spares int) cluster {
	c := start(t, scalesim.Options{Nodes: 4})
	c.run(&directory.Configure{Name: "rebalance", Value: "off"})
	c.must(c.Add(spares))
	c.settle()
	return c
}

// missDeadline lets the learner of group 0 be late, and returns it.
func (c cluster) missDeadline() int {
	c.Helper()
	learner, waiting := c.Groups[0].Learner()
	if c.Now = c.LearnerDeadline(c.Groups[0]) - 1; !waiting || len(c.plan()) > 0 {
		c.Fatal("the planner does not wait for a learner until its deadline")
	}
	c.Now++
	c.plan()
	c.plan()
	c.Answer(c.Groups...)
	return learner
}

func TestLateLearnersCannotTakeTurns(t *testing.T) {
	c := withSpares(t, 4)
	c.must(c.Drain(3))
	c.plan()
	late := []int{c.missDeadline(), c.missDeadline(), c.missDeadline()}
	c.settle()
	if seats := c.Groups[0].Seats.Nodes; slices.Contains(seats, 3) || slices.Contains(late, seats[3]) || late[0] == late[2] {
		t.Errorf("the learners %v were late, and the group is on %v", late, seats)
	}
}

func TestOptionalChangeIsDroppedAndItsLearnerAvoided(t *testing.T) {
	c := withSpares(t, 1)
	c.Edit(func(d *directory.Directory) {
		c.must(d.Apply(directory.Plan{&directory.SetMembers{Nodes: []int{0, 1, 2, 4}}}))
	})
	c.missDeadline()
	c.expectMembers(0, 1, 2, 3)

	c.run(&directory.Configure{Name: "rebalance", Value: "on"})
	c.settle()
	if len(c.Nodes[4].Groups) > 0 || planner.Settled(c.Snapshot) {
		t.Errorf("the late node is in the groups %v, or the planner will not try again", c.Nodes[4].Groups)
	}
	c.Now += c.Policy.Settings.EvictAfter
	c.expect(5, 1.1)
}

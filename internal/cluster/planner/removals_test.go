package planner_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// convict records a lie of a node in its first group.
func (c cluster) convict(id int, charge message.Charge) {
	c.Edit(func(d *directory.Directory) {
		d.EnableRemovals(true)
		d.AddConviction(&directory.Conviction{Offence: directory.Offence{Node: id, Key: d.Node(id).Key, Charge: charge, Group: d.Node(id).Groups[0]}})
	})
}

// removeLiars starts the removals that are due, as group 0 does, and finishes them.
func (c cluster) removeLiars() {
	c.settle()
	for range len(c.Convictions()) + 1 {
		x := planner.RemovalsOf(c.Snapshot, c.Now).Next()
		if x == nil {
			return
		}
		c.Edit(func(d *directory.Directory) { d.StartRemoval(x.ID) })
		c.settle()
	}
	c.Fatal("removals start without end")
}

func (c cluster) expectRemoval(conviction uint64, want directory.RemovalState) {
	c.Helper()
	if got := planner.RemovalsOf(c.Snapshot, c.Now).State(c.Conviction(conviction)); got != want {
		c.Errorf("removal %d is %q, want %q", conviction, got, want)
	}
}

func TestRemovalWaitsForRoom(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 5})
	c.settle()
	c.disk(4, directory.Tight)
	c.convict(1, message.ChargeEquivocation)
	c.removeLiars()
	c.expectRemoval(1, directory.RemovalNoSpare)
	if got := planner.RemovalsOf(c.Snapshot, c.Now).Obstacle(c.Conviction(1)); got != planner.NoRoom || len(c.Nodes[1].Groups) != 1 {
		t.Errorf("the liar is in groups %v, for reason %d", c.Nodes[1].Groups, got)
	}
	c.disk(4, directory.Full)
	c.disk(4, directory.Fair)
	c.removeLiars()
	c.expectRemoval(1, directory.RemovalDone)
}

func TestRemovalWaitsForASuccessorWhoseAccountsAlternate(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 5})
	c.settle()
	for range 40 {
		for id := range c.Nodes {
			c.disk(id, directory.Full)
			c.disk(id, directory.Fair)
		}
	}
	c.convict(1, message.ChargeEquivocation)
	if r := planner.RemovalsOf(c.Snapshot, c.Now); r.Next() != nil || !r.Pending() {
		t.Errorf("the next removal is %+v, and one is pending: %t", r.Next(), r.Pending())
	}
	c.Edit(func(d *directory.Directory) { d.StartRemoval(1) })
	c.plan()
	c.expectRemoval(1, directory.RemovalNoSpare)
	if got := planner.RemovalsOf(c.Snapshot, c.Now).Obstacle(c.Conviction(1)); got != planner.Alternating || len(c.Nodes[1].Groups) != 4 {
		t.Errorf("the liar is in groups %v, for reason %d", c.Nodes[1].Groups, got)
	}
	c.Now += c.Policy.Settings.EvictAfter
	c.expectRemoval(1, directory.RemovalRunning)
	c.settle()
	c.expectRemoval(1, directory.RemovalDone)
}

func TestRemovalWithoutRoomDoesNotHoldUpTheNext(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 12})
	c.settle()
	roomy := c.Groups[0].Seats.Nodes
	for _, n := range c.Nodes {
		if !slices.Contains(roomy, n.ID) {
			c.disk(n.ID, directory.Tight)
		}
	}
	c.convict(roomy[0], message.ChargeEquivocation)
	c.Edit(func(d *directory.Directory) { d.StartRemoval(1) })
	c.convict(slices.IndexFunc(c.Nodes, func(n *directory.Node) bool { return !slices.Contains(roomy, n.ID) }), message.ChargeEquivocation)
	c.removeLiars()
	c.expectRemoval(1, directory.RemovalNoSpare)
	c.expectRemoval(2, directory.RemovalDone)
}

func TestEquivocationIsRemovedBeforeAnOlderLie(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 12})
	c.convict(1, message.ChargeDiverged)
	c.convict(2, message.ChargeEquivocation)
	c.convict(3, message.ChargeEquivocation)
	if x := planner.RemovalsOf(c.Snapshot, c.Now).Next(); x == nil || x.Node != 2 {
		t.Errorf("the next removal is %+v", x)
	}
}

func TestObstaclesOtherThanRoom(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 4})
	c.convict(1, message.ChargeEquivocation)
	if got := planner.RemovalsOf(c.Snapshot, c.Now).Obstacle(c.Conviction(1)); got != planner.NoNode {
		t.Errorf("without a fifth node, the reason is %d", got)
	}
	c = start(t, scalesim.Options{Nodes: 12})
	liar := slices.IndexFunc(c.Nodes, func(n *directory.Node) bool { return n.Groups[0] != 0 })
	c.convict(liar, message.ChargeDiverged)
	c.health(directory.Down, c.Groups[c.Conviction(1).Group].Seats.Nodes[:2]...)
	c.expectRemoval(1, directory.RemovalNoSpare)
	if got := planner.RemovalsOf(c.Snapshot, c.Now).Obstacle(c.Conviction(1)); got != planner.NoQuorum {
		t.Errorf("with two members down, the reason is %d", got)
	}
}

package planner_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

const minute = 60_000

// disk lets a minute pass, after which the directory accepts any account, and then records one.
func (c cluster) disk(id int, level directory.DiskLevel) {
	c.Now += minute
	c.Edit(func(d *directory.Directory) { d.SetDisk(id, directory.Disk{Level: level}) })
}

// keepDisk lets a node report one level for some minutes, and returns how many seats it was given meanwhile.
func (c cluster) keepDisk(id int, level directory.DiskLevel, minutes int64) (joined int) {
	for range minutes {
		before := c.Nodes[id].Groups
		c.disk(id, level)
		c.settle()
		for _, g := range c.Nodes[id].Groups {
			if !slices.Contains(before, g) {
				joined++
			}
		}
	}
	return joined
}

// emptied returns a cluster in which a full disk has cost node 0 all its seats.
func emptied(t *testing.T, nodes int) cluster {
	c := start(t, scalesim.Options{Nodes: nodes})
	for seats := 4; seats >= 0; seats-- {
		if c.keepDisk(0, directory.Full, 30); len(c.Nodes[0].Groups) != seats {
			t.Fatalf("the full node is in groups %v, want %d of them", c.Nodes[0].Groups, seats)
		}
	}
	return c
}

func TestSeatsReturnOnceTheDiskHasRoom(t *testing.T) {
	for _, level := range []directory.DiskLevel{directory.Roomy, directory.Fair} {
		c := emptied(t, 8)
		if joined := c.keepDisk(0, level, 1); joined != 0 || !planner.HeldBack(c.Snapshot, 0, c.Now) || planner.Settled(c.Snapshot) {
			t.Errorf("a disk that has just become %v gets %d seats, or the planner will not look again", level, joined)
		}
		if joined := c.keepDisk(0, level, 1); joined != 4 || planner.HeldBack(c.Snapshot, 0, c.Now) {
			t.Errorf("a minute after the disk became %v, the node has %d seats", level, joined)
		}
		if joined := c.keepDisk(0, level, 200); joined != 0 || len(c.Nodes[0].Groups) != 4 {
			t.Errorf("with a disk that stays %v, the node ends in groups %v after %d more copies", level, c.Nodes[0].Groups, joined)
		}
	}
}

func TestRepairTakesANodeThatIsHeldBack(t *testing.T) {
	c := emptied(t, 5)
	c.disk(0, directory.Fair)
	c.run(&directory.SetNodeState{Nodes: []int{1}, State: directory.Draining})
	if c.settle(); len(c.Nodes[1].Groups) > 0 || !planner.HeldBack(c.Snapshot, 0, c.Now) {
		t.Errorf("the drained node is still in groups %v, or node 0 has a limit of %+v", c.Nodes[1].Groups, c.Capacity(0))
	}
}

func TestRepairPrefersANodeThatIsNotHeldBack(t *testing.T) {
	c := emptied(t, 9)
	c.disk(0, directory.Fair)
	c.run(&directory.SetNodeState{Nodes: []int{1}, State: directory.Draining})
	if c.settle(); len(c.Nodes[1].Groups) > 0 || len(c.Nodes[0].Groups) > 0 {
		t.Errorf("the drained node is in groups %v, and the one that is held back in %v", c.Nodes[1].Groups, c.Nodes[0].Groups)
	}
}

// The directory's limit stays at 0 while the disk is fair, and must not take the seats that have returned all at once.
func TestSecondFullDiskCostsNoSeatBeforeEvictAfter(t *testing.T) {
	c := emptied(t, 8)
	c.keepDisk(0, directory.Fair, 2)
	if c.keepDisk(0, directory.Full, 30); len(c.Nodes[0].Groups) != 4 {
		t.Errorf("before evict-after, the node is in groups %v", c.Nodes[0].Groups)
	}
	c.disk(0, directory.Full)
	c.plan()
	if c.plan(); len(slices.DeleteFunc(c.LiveGroups(), func(g *directory.Group) bool { return !g.Replaces(0) || !slices.Contains(g.Seats.Nodes, 0) })) != 1 {
		t.Error("the node does not give up exactly one seat at a time")
	}
}

func TestAlternatingAccountsCauseNoEndlessCopies(t *testing.T) {
	for _, roomy := range []directory.DiskLevel{directory.Roomy, directory.Fair} {
		for _, period := range [][2]int64{{1, 1}, {1, 29}, {29, 1}, {29, 29}, {31, 5}, {100, 29}} { // minutes full, and with room
			c := emptied(t, 6)
			for cycle := range 30 {
				joined := c.keepDisk(0, roomy, period[1]) + c.keepDisk(0, directory.Full, period[0])
				if joined > 0 && cycle >= 20 {
					t.Fatalf("full for %d minutes and %v for %d: cycle %d copies %d replicas", period[0], roomy, period[1], cycle, joined)
				}
			}
		}
	}
}

// The only node that could take the seat says that it is full whenever its copy has begun.
func TestAlternatingAccountsDoNotRestartARepairForEver(t *testing.T) {
	c := emptied(t, 5)
	c.run(&directory.SetNodeState{Nodes: []int{1}, State: directory.Draining})
	for cycle := range 100 {
		c.disk(0, directory.Fair)
		if c.plan(); len(c.Nodes[0].Groups) > 0 && cycle > 20 {
			t.Fatalf("cycle %d starts a copy", cycle)
		}
		c.disk(0, directory.Full)
		c.settle()
	}
	if c.keepDisk(0, directory.Fair, 31); len(c.Nodes[1].Groups) > 0 {
		t.Errorf("after the accounts have stood for evict-after, the drained node is still in groups %v", c.Nodes[1].Groups)
	}
}

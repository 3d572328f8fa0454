package planner_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

const gib = 1 << 30

// filled returns a cluster in which each group has 1 GiB, in four keyspaces, and each disk has some size.
func filled(t *testing.T, nodes int, diskBytes int64) cluster {
	c := start(t, scalesim.Options{Nodes: nodes})
	var keyspaces []scalesim.Keyspace
	for _, g := range c.LiveGroups() {
		for part := uint64(0); part < 4 && len(g.Ranges) > 0; part++ {
			keyspaces = append(keyspaces, scalesim.Keyspace{Position: g.Ranges[0].Lo + (2*part+1)*g.Ranges.Size()/8, Usage: directory.Usage{Bytes: gib / 4}})
		}
	}
	c.Store(keyspaces)
	for id := range c.Nodes {
		c.setDisk(id, directory.Disk{Bytes: diskBytes})
	}
	c.rest()
	return c
}

func (c cluster) setDisk(id int, disk directory.Disk) {
	c.Now += minute
	c.Edit(func(d *directory.Directory) { d.SetDisk(id, disk) })
}

// rest settles the cluster, and requires that it leaves every node that says it has room below directory.Tight.
func (c cluster) rest() {
	c.Helper()
	_, err := c.Settle(c.Context())
	c.must(err)
	for _, n := range c.Nodes {
		var bytes int64
		for _, id := range n.Groups {
			if len(c.Groups[id].Ranges) > 0 {
				bytes += c.Loads[id].Total.Bytes
			}
		}
		if disk := c.Capacity(n.ID).Disk; disk.Level == directory.Roomy && bytes > disk.Bytes*80/100 {
			c.Fatalf("node %d has %d bytes on a disk of %d", n.ID, bytes, disk.Bytes)
		}
	}
}

// enlarge adds what is said to be missing, until nothing is.
func (c cluster) enlarge() {
	c.Helper()
	if len(c.Waiting.Shortages) == 0 {
		c.Fatal("nothing waits for room")
	}
	for round := 0; len(c.Waiting.Shortages) > 0; round++ {
		if round == 4 {
			c.Fatalf("copies still lack %v", c.Waiting.Shortages)
		}
		for _, x := range c.Waiting.Shortages {
			c.setDisk(x.Node, directory.Disk{Bytes: c.Capacity(x.Node).Disk.Bytes + x.Bytes})
		}
		c.rest()
	}
}

func TestChangesWaitForRoom(t *testing.T) {
	for name, command := range map[string]directory.Command{
		"removal": &directory.SetNodeState{Nodes: []int{4, 5, 6, 7}, State: directory.Leaving},
		"drain":   &directory.SetNodeState{Nodes: []int{1, 6}, State: directory.Draining},
		"resize":  &directory.Resize{Size: 7},
	} {
		t.Run(name, func(t *testing.T) {
			c := filled(t, 8, 6*gib)
			c.run(command)
			c.rest()
			c.enlarge()
			for _, g := range c.LiveGroups() {
				if g.Merging || len(g.Seats.Nodes) != c.Head.GroupSize || slices.ContainsFunc(g.Seats.Nodes, func(id int) bool { return c.Nodes[id].State != directory.Active }) {
					t.Errorf("group %d ends on nodes %v", g.ID, g.Seats.Nodes)
				}
			}
		})
	}
}

func TestRangesOfGroup0WaitForRoom(t *testing.T) {
	c := filled(t, 64, 5*gib+gib/8)
	c.must(c.Add(1))
	c.setDisk(64, directory.Disk{Bytes: gib / 8})
	if c.rest(); len(c.Groups[0].Ranges) == 0 {
		t.Fatal("group 0 has given away its ranges")
	}
	if c.enlarge(); len(c.Groups[0].Ranges) > 0 {
		t.Errorf("group 0 keeps %v", c.Groups[0].Ranges)
	}
}

func TestOperatorsMoveWaitsForRoom(t *testing.T) {
	name := []byte("large")
	for _, withdrawn := range []bool{false, true} {
		c := filled(t, 8, 6*gib)
		c.run(&directory.Configure{Name: "rebalance", Value: "off"})
		c.Store([]scalesim.Keyspace{{Position: directory.Position(name), Usage: directory.Usage{Bytes: 4 * gib}}})
		source := c.Owner(name).ID
		target := (source + 1) % 8
		for _, id := range c.Groups[target].Seats.Nodes {
			if !slices.Contains(c.Groups[source].Seats.Nodes, id) {
				c.setDisk(id, directory.Disk{Bytes: 4 * gib})
			}
		}
		c.run(&directory.MoveKeyspace{Keyspace: name, Target: target})
		if c.rest(); c.Owner(name).ID != source || !c.Waiting.MoveWaits(name) {
			t.Fatalf("the keyspace is in group %d, and this waits: %+v", c.Owner(name).ID, c.Waiting)
		}
		if withdrawn {
			c.run(&directory.MoveKeyspace{Keyspace: name, Target: source})
			c.rest()
			target = source
		} else {
			c.enlarge()
		}
		if c.Owner(name).ID != target || len(c.Waiting.Moves)+len(c.Waiting.Shortages) > 0 {
			t.Errorf("withdrawn %t: the keyspace is in group %d, and this waits: %+v", withdrawn, c.Owner(name).ID, c.Waiting)
		}
	}
}

func TestFalseDiskBlocksNeitherARepairNorItsOwnRemoval(t *testing.T) {
	for _, lie := range []directory.Disk{{Level: directory.Full, Bytes: 1}, {Level: directory.Tight, Bytes: 1}, {Level: directory.Fair, Bytes: 1}} {
		for _, nodes := range []int{6, 9} {
			c := filled(t, nodes, 100*gib)
			c.setDisk(0, lie)
			c.run(&directory.SetNodeState{Nodes: []int{0}, State: directory.Leaving})
			c.health(directory.Down, 1)
			c.run(&directory.SetNodeState{Nodes: []int{1}, State: directory.Leaving})
			if c.rest(); len(c.Nodes[0].Groups)+len(c.Nodes[1].Groups) > 0 {
				t.Errorf("%d nodes, %+v: the liar is in groups %v, and the failed node in %v", nodes, lie, c.Nodes[0].Groups, c.Nodes[1].Groups)
			}
		}
	}
}

func TestMoveIsCancelledBeforeDisksFill(t *testing.T) {
	name := []byte("growing")
	c := filled(t, 8, 6*gib)
	c.Store([]scalesim.Keyspace{{Position: directory.Position(name), Usage: directory.Usage{Bytes: gib / 32}}})
	c.run(&directory.Configure{Name: "rebalance", Value: "off"})
	target := (c.Owner(name).ID + 1) % 8
	c.run(&directory.MoveKeyspace{Keyspace: name, Target: target})
	for full, want := range []directory.Stage{directory.Copying, directory.Copying, directory.Cancelling} {
		_, err := c.Plan()
		c.must(err)
		if m := c.Groups[target].Orders.Move; m.Number == 0 || m.Stage != want {
			t.Errorf("with %d full members, the move is %+v", full, m)
		}
		c.setDisk(c.Groups[target].Seats.Nodes[full], directory.Disk{Level: directory.Full, Bytes: 6 * gib})
	}
}

// After a plan has given up on groups that fit nowhere, it still repairs a smaller one.
func TestLargeGroupsHoldUpNoSmallerRepair(t *testing.T) {
	testenv.FullTier(t)
	c := cluster{crowded(t, 2000), t}
	var lost []int
	var keyspaces []scalesim.Keyspace
	groups := c.LiveGroups()
	small := groups[len(groups)-1]
	for _, g := range groups[1:] {
		k := scalesim.Keyspace{Position: g.Ranges[0].Lo, Usage: directory.Usage{Bytes: gib}}
		if g == small {
			k.Bytes /= 16
		}
		if id := g.Seats.Nodes[0]; (g == small || len(lost) < 100) && !slices.ContainsFunc(g.Seats.Nodes, func(id int) bool { return slices.Contains(lost, id) }) {
			lost = append(lost, id)
		}
		keyspaces = append(keyspaces, k)
	}
	c.Store(keyspaces)
	c.run(&directory.Configure{Name: "rebalance", Value: "off"})
	c.health(directory.Down, lost...)
	c.run(&directory.SetNodeState{Nodes: lost, State: directory.Leaving})
	_, err := c.Plan()
	c.must(err)
	if !c.Groups[small.ID].Resizing() || len(c.Waiting.Shortages) == 0 {
		t.Errorf("the small group wants nodes %v, and %d disks are too small", c.Groups[small.ID].Want, len(c.Waiting.Shortages))
	}
}

// crowded returns a cluster in which each group has 1 GiB, and no node has room for another.
func crowded(tb testing.TB, nodes int) *scalesim.Cluster {
	c, err := scalesim.New(scalesim.Options{Nodes: nodes, GroupSize: 4}, nil)
	if err != nil {
		tb.Fatal(err)
	}
	var keyspaces []scalesim.Keyspace
	for _, g := range c.LiveGroups()[1:] {
		keyspaces = append(keyspaces, scalesim.Keyspace{Position: g.Ranges[0].Lo, Usage: directory.Usage{Bytes: gib}})
	}
	c.Store(keyspaces)
	c.Now += minute
	c.Edit(func(d *directory.Directory) {
		for id := range c.Nodes {
			d.SetDisk(id, directory.Disk{Bytes: 5*gib + gib/2})
		}
	})
	return c
}

func BenchmarkPlanWithoutRoom(b *testing.B) {
	const nodes = 10_000
	for name, change := range map[string]func(*scalesim.Cluster) error{
		"rest":   func(*scalesim.Cluster) error { return nil },
		"resize": func(c *scalesim.Cluster) error { return c.Run(&directory.Resize{Size: 7}) },
		"drain": func(c *scalesim.Cluster) (err error) {
			for id := nodes / 2; id < nodes && err == nil; id += 4 {
				err = c.Drain(id, id+1, id+2, id+3)
			}
			return err
		},
	} {
		b.Run(name, func(b *testing.B) {
			c := crowded(b, nodes)
			if err := change(c); err != nil {
				b.Fatal(err)
			}
			for range 30 { // by then, the surplus groups are marked for merging
				if _, err := c.Plan(); err != nil {
					b.Fatal(err)
				}
				c.Answer(c.Groups...)
			}
			for b.Loop() {
				planner.Next(c.Snapshot, c.Now)
			}
		})
	}
}

// Each of two keyspaces fits on the node that both targets have, but not both.
func TestMoveUnderWayKeepsItsRoom(t *testing.T) {
	c := filled(t, 16, 100*gib)
	c.run(&directory.Configure{Name: "rebalance", Value: "off"})
	shared := c.Nodes[0]
	var moves []directory.MoveKeyspace
	var keyspaces []scalesim.Keyspace
	for i := 0; len(moves) < 2; i++ {
		name := fmt.Append(nil, "large-", i)
		if source := c.Owner(name).ID; !slices.Contains(shared.Groups, source) && (moves == nil || source != c.Owner(moves[0].Keyspace).ID) {
			moves = append(moves, directory.MoveKeyspace{Keyspace: name, Target: shared.Groups[len(moves)]})
			keyspaces = append(keyspaces, scalesim.Keyspace{Position: directory.Position(name), Usage: directory.Usage{Bytes: 2 * gib}})
		}
	}
	c.Store(keyspaces)
	c.setDisk(shared.ID, directory.Disk{Bytes: 4 * gib})
	for i, x := range moves {
		c.run(&x)
		_, err := c.Plan()
		c.must(err)
		if waits := c.Waiting.MoveWaits(x.Keyspace); waits != (i == 1) {
			t.Errorf("move %d waits: %t", i, waits)
		}
	}
}

package scalesim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// keyspaces returns data whose positions follow from a seed. Ranks count from 1.
func keyspaces(seed, count int, usage func(rank int64) directory.Usage) (list []Keyspace) {
	for i := range count {
		list = append(list, Keyspace{directory.Position(fmt.Append(nil, "keyspace-", seed, "-", i)), usage(int64(i + 1))})
	}
	return list
}

func equal(int64) directory.Usage { return directory.Usage{Bytes: 64 << 20} }

func settle(t *testing.T, c *Cluster) {
	t.Helper()
	_, err := c.Settle(t.Context())
	must(t, err)
	if !planner.Settled(c.Snapshot) || !planner.Settled(c.WithLoads(nil)) {
		t.Fatalf("the cluster is not settled: %s", planner.Verdict(c.Snapshot, c.Now))
	}
	if c.Balance != nil && c.Balance.LoadSince != 0 {
		t.Fatal("load calls for no move, and yet the next burst would cause one at once")
	}
}

func filled(t *testing.T, nodes int, data []Keyspace) *Cluster {
	c, err := New(Options{Nodes: nodes, GroupSize: 4}, nil)
	must(t, err)
	c.Store(data)
	return c
}

func TestUnequalKeyspacesAreBalanced(t *testing.T) {
	testenv.FullTier(t)
	const ops = directory.OpsPerSecond
	for _, x := range []struct {
		name         string
		nodes, count int
		usage        func(rank int64) directory.Usage
		mean, worst  float64
	}{
		{"ten sizes from 1 to 10 GiB", 12, 10, func(r int64) directory.Usage { return directory.Usage{Bytes: r << 30} }, 1.10, 1.15},
		{"ten Zipf sizes", 12, 10, func(r int64) directory.Usage { return directory.Usage{Bytes: 20 << 30 / r} }, 1.10, 1.15},
		{"ten Zipf loads", 12, 10, func(r int64) directory.Usage { return directory.Usage{Load: 20_000 * ops / r} }, 1.10, 1.2},
		// Some node holds four of these, which is 1.2 in bytes, and one that has the busiest among three has 1.24 in load.
		{"ten Zipf loads of one size", 12, 10, func(r int64) directory.Usage { return directory.Usage{Bytes: 1 << 30, Load: 20_000 * ops / r} }, 1.35, 1.45},
		{"100 Zipf loads", 12, 100, func(r int64) directory.Usage { return directory.Usage{Bytes: 1 << 30, Load: 20_000 * ops / r} }, 1.15, 1.2},
		{"5000 Zipf sizes", 24, 5000, func(r int64) directory.Usage { return directory.Usage{Bytes: 100 << 30 / r} }, 1.15, 1.2},
	} {
		t.Run(x.name, func(t *testing.T) {
			const seeds = 10
			var before, mean, worst, moves, meanLoad float64
			for seed := range seeds {
				c := filled(t, x.nodes, keyspaces(seed, x.count, x.usage))
				fullest := func() float64 {
					bytes, load := c.Fullest()
					if x.usage(1).Load > 0 {
						return slices.MaxFunc([]float64{bytes, load}, cmp.Compare) // which ranks NaN lowest
					}
					return bytes
				}
				before += fullest() / seeds
				settle(t, c)
				mean, worst, moves = mean+fullest()/seeds, max(worst, fullest()), moves+float64(c.Head.Moves)/seeds
				_, load := c.Fullest()
				meanLoad += load / seeds
			}
			t.Logf("fullest node over the mean: %.2f by hash space, %.2f measured (in load %.2f), at worst %.2f, after %.1f moves", before, mean, meanLoad, worst, moves)
			if mean > x.mean || worst > x.worst {
				t.Errorf("want at most %.2f, and at worst %.2f", x.mean, x.worst)
			}
		})
	}
}

func TestJoinsCopyLittle(t *testing.T) {
	testenv.FullTier(t)
	const count, joins = 3000, 16
	starts := []int{8, 12, 16}
	var mean, worst float64
	for seed, nodes := range starts {
		c := filled(t, nodes, keyspaces(seed, count, equal))
		settle(t, c)
		for range joins {
			copied := c.CopiedBytes
			must(t, c.Add(1))
			settle(t, c)
			over := float64(c.CopiedBytes-copied) * float64(len(c.Nodes)) / float64(4*count*equal(0).Bytes)
			mean, worst = mean+over/float64(joins*len(starts)), max(worst, over)
			if bytes, _ := c.Fullest(); bytes > 1.11 {
				t.Errorf("with %d nodes, the fullest has %.3f times the mean", len(c.Nodes), bytes)
			}
		}
	}
	t.Logf("copied over ideal: %.2f, at worst %.2f", mean, worst)
	if mean > 1.5 {
		t.Error("want at most 1.5")
	}
}

func TestMeasuredClusterGrowsAndShrinks(t *testing.T) {
	testenv.FullTier(t)
	c := filled(t, 4, keyspaces(1, 3000, equal))
	for _, change := range []func() error{func() error { return c.Add(4) }, func() error { return c.Add(62) }, func() error { return c.Drain(1, 5, 9, 30, 31, 32, 33, 34) }} {
		copied := c.CopiedBytes
		must(t, change())
		settle(t, c)
		bytes, _ := c.Fullest()
		t.Logf("%d nodes: fullest %.2f, copied %.2f of the data, %d moves", c.Head.Census.Active, bytes, float64(c.CopiedBytes-copied)/float64(4*3000*equal(0).Bytes), c.Head.Moves)
		if bytes > 1.12 {
			t.Error("want at most 1.12")
		}
	}
}

func TestCapacityGivesSeatsAndData(t *testing.T) {
	for _, measured := range []bool{false, true} {
		c, err := New(Options{Nodes: 12, GroupSize: 4}, nil)
		must(t, err)
		if measured {
			c.Store(keyspaces(1, 1000, equal))
		}
		for _, units := range []int{2, directory.MaxUnits, 1} {
			must(t, c.Run(&directory.SetCapacity{Node: 7, Units: units}))
			settle(t, c)
			if got, want := len(c.Nodes[7].Groups), min(4*units, len(c.LiveGroups())); got > want || got < want-1 {
				t.Errorf("with capacity %d, the node has %d seats, want %d", units, got, want)
			}
			if bytes, _ := c.Fullest(); measured && units <= 2 && bytes > 1.12 {
				t.Errorf("with capacity %d, the fullest node has %.2f of its share", units, bytes)
			}
		}
	}
}

func TestSmallDiskGetsNoSeatThatWouldFillIt(t *testing.T) {
	c := filled(t, 8, keyspaces(1, 128, equal)) // a group has about 1 GiB
	settle(t, c)
	must(t, c.Add(1))
	c.Now += 60_000
	c.Edit(func(d *directory.Directory) { d.SetDisk(8, directory.Disk{Bytes: 512 << 20}) })
	settle(t, c)
	if len(c.Nodes[8].Groups) > 1 { // a new group is empty when it is seated
		t.Errorf("the node is in groups %v", c.Nodes[8].Groups)
	}
}

func TestLearnerWhoseDiskFillsIsDropped(t *testing.T) {
	c := filled(t, 8, keyspaces(1, 128, equal))
	settle(t, c)
	must(t, c.Add(1))
	awaited := func() bool {
		_, err := c.Plan()
		must(t, err)
		return slices.ContainsFunc(c.LiveGroups(), func(g *directory.Group) bool { return slices.Contains(g.Want, 8) && !slices.Contains(g.Seats.Nodes, 8) })
	}
	if !awaited() {
		t.Fatal("the new node is no learner")
	}
	c.Edit(func(d *directory.Directory) { d.SetDisk(8, directory.Disk{Level: directory.Full}) })
	if awaited() {
		t.Error("a group waits for a learner that has no room")
	}
	settle(t, c)
}

func TestPlacedAndIndivisibleKeyspacesStay(t *testing.T) {
	name := []byte("placed")
	c := filled(t, 12, []Keyspace{{directory.Position(name), directory.Usage{Bytes: 50 << 30}}})
	target := (c.Owner(name).ID + 5) % 12
	must(t, c.Run(&directory.MoveKeyspace{Keyspace: name, Target: target}))
	settle(t, c)
	verdict := planner.Verdict(c.WithLoads(nil), c.Now)
	if c.Owner(name).ID != target || !strings.Contains(verdict, "of its share of bytes, and no move would help") || !slices.Contains(c.Groups[target].Seats.Nodes, c.Balance.State.Node) {
		t.Errorf("the keyspace is in group %d, want %d; the planner says: %s", c.Owner(name).ID, target, verdict)
	}
}

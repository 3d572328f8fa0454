package planner_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// maxRepair bounds what a repair or a return copies, over the node's own data.
const maxRepair = 1.5

// inZones returns a settled cluster with so many nodes in each zone.
func inZones(t *testing.T, size int, zones ...int) cluster {
	var order []string
	for round := range slices.Max(zones) {
		for zone, nodes := range zones {
			if round < nodes {
				order = append(order, fmt.Sprint("zone-", zone))
			}
		}
	}
	c := start(t, scalesim.Options{Nodes: len(order), GroupSize: size, ZoneOf: order})
	c.settle()
	return c
}

// fill gives the cluster equal keyspaces of 1 GiB, so that reports decide on moves.
func (c cluster) fill(keyspaces uint64) (all []scalesim.Keyspace) {
	for i := range keyspaces {
		all = append(all, scalesim.Keyspace{Position: i * directory.Space / keyspaces, Usage: directory.Usage{Bytes: 1 << 30}})
	}
	c.Store(all)
	c.settle()
	return all
}

// loseAndReturn evicts a node and lets it return. It returns what each copies, over the node's share of the hash space.
func (c cluster) loseAndReturn(id int) (copied [2]float64) {
	c.Helper()
	var own uint64
	for _, g := range c.Nodes[id].Groups {
		own += c.Groups[g].Ranges.Size()
	}
	groups, next := len(c.LiveGroups()), c.Head.NextGroup
	c.health(directory.Down, id)
	for i, opinion := range []directory.Health{directory.Evict, directory.Up} {
		before := c.Copied
		c.health(opinion, id)
		c.settle()
		if n := c.Nodes[id]; opinion == directory.Evict && len(n.Groups) > 0 {
			c.Fatalf("node %d is %v, and still in groups %v", id, n.State, n.Groups)
		}
		if len(c.LiveGroups()) != groups || c.Head.NextGroup != next {
			c.Errorf("node %d is %v: %d groups have become %d", id, c.Nodes[id].State, groups, len(c.LiveGroups()))
		}
		copied[i] = float64(c.Copied-before) / float64(own)
	}
	return copied
}

func TestRepairOfOneOfFifteenNodesCopiesOnlyItsData(t *testing.T) {
	founded, drained := inZones(t, 4, 4, 4, 4, 3), inZones(t, 4, 4, 4, 4, 4) // with 12 groups, and with 15
	drained.must(drained.Drain(15))
	drained.settle()
	for _, settled := range []cluster{founded, drained} {
		for id := range 15 {
			copied := cluster{settled.Clone(), t}.loseAndReturn(id)
			if t.Logf("%d groups, node %d: %.2f", len(settled.LiveGroups()), id, copied); copied[0] > 1.001 || copied[1] > maxRepair {
				t.Errorf("want 1 for the repair, and at most %.1f for the return", maxRepair)
			}
		}
	}
}

func TestRepairCopiesLittleMoreThanTheNodesData(t *testing.T) {
	seeds, err := strconv.Atoi(cmp.Or(os.Getenv("PLANNER_SEEDS"), "60"))
	if err != nil {
		t.Fatal(err)
	}
	var worst, mean [2]float64
	for seed := range seeds {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			size, zones := []int{4, 4, 4, 5, 6, 6, 7, 9}[random.IntN(8)], make([]int, 1+random.IntN(7))
			for i := range zones {
				zones[i] = size/len(zones) + 1 + random.IntN(2+seed%6)
			}
			c := inZones(t, size, zones...)
			if random.IntN(2) == 0 { // groups of unequal weight
				nodes := c.Newcomers(1 + random.IntN(3))
				for i := range nodes {
					nodes[i].Zone = fmt.Sprint("zone-", random.IntN(len(zones)))
				}
				c.run(&directory.AddNodes{Nodes: nodes, Eligible: true})
				c.settle()
			}
			measured := random.IntN(4) == 0
			if measured {
				c.fill(64 * uint64(len(c.Nodes)))
			}
			members := c.Owner(fmt.Append(nil, seed)).Seats.Nodes
			id := members[random.IntN(size)]
			copied := c.loseAndReturn(id)
			if max(copied[0], copied[1]) > maxRepair {
				t.Errorf("groups of %d in zones of %v, %d nodes, reports %t: node %d's repair and return copy %.2f times its data", size, zones, len(c.Nodes), measured, id, copied)
			}
			for i, x := range copied {
				worst[i], mean[i] = max(worst[i], x), mean[i]+x/float64(seeds)
			}
		})
	}
	t.Logf("repair and return: mean %.2f, worst %.2f", mean, worst)
}

func TestBalanceReturnsOnceAnEvictedNodeIsRemovedOrHasASuccessor(t *testing.T) {
	for groups, change := range map[int]func(c cluster){
		15: func(c cluster) { c.run(&directory.SetNodeState{Nodes: []int{5}, State: directory.Leaving}) },
		16: func(c cluster) { c.must(c.Add(1)) },
	} {
		c := start(t, scalesim.Options{Nodes: 16})
		c.health(directory.Down, 5)
		c.health(directory.Evict, 5)
		standsIn := func() bool { return strings.Contains(planner.Verdict(c.Snapshot, c.Now), "stand in") }
		if c.expect(16, 1.25); !standsIn() {
			t.Errorf("the planner says that %s", planner.Verdict(c.Snapshot, c.Now))
		}
		change(c)
		if c.expect(groups, 1.10); standsIn() {
			t.Errorf("with %d groups, nodes still stand in", groups)
		}
	}
}

// successors adds a node to the zone of each of some others.
func (c cluster) successors(ids ...int) {
	nodes := c.Newcomers(len(ids))
	for i, id := range ids {
		nodes[i].Zone = c.Nodes[id].Zone
	}
	c.run(&directory.AddNodes{Nodes: nodes, Eligible: true})
}

// With these zones and sizes, one node more or fewer does not change the number of groups.
func TestBalanceReturnsWithASuccessorInTheSameZone(t *testing.T) {
	for size, zones := range map[int][]int{4: {4, 4, 4, 4, 4}, 6: {4, 4, 4}, 7: {7, 7, 7, 7}} {
		c := inZones(t, size, zones...)
		groups := len(c.LiveGroups())
		c.health(directory.Down, 5)
		c.health(directory.Evict, 5)
		c.settle()
		c.successors(5)
		if c.expect(groups, 1.10); strings.Contains(planner.Verdict(c.Snapshot, c.Now), "stand in") {
			t.Errorf("groups of %d: nodes still stand in", size)
		}
	}
}

// A large cluster nearly always has an evicted node, which must not let all others fill their disks.
func TestOnlyNodesThatStandInMayExceedTheTolerance(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 32, Zones: 8})
	all := c.fill(64 * 32)
	c.health(directory.Down, 5)
	c.health(directory.Evict, 5)
	c.settle()
	standsIn := func(id int) bool { return len(c.Nodes[id].Groups) > 4 }
	grown := c.Groups[slices.IndexFunc(c.Groups, func(g *directory.Group) bool { return !slices.ContainsFunc(g.Seats.Nodes, standsIn) })]
	for i := range all {
		if grown.Ranges.Has(all[i].Position) {
			all[i].Bytes *= 2
		}
	}
	c.Store(all)
	c.settle()
	held, total := make([]int64, len(c.Nodes)), int64(0)
	for _, k := range all {
		owner := c.Groups[slices.IndexFunc(c.Groups, func(g *directory.Group) bool { return g.Ranges.Has(k.Position) })]
		for _, id := range owner.Seats.Nodes {
			held[id], total = held[id]+k.Bytes, total+k.Bytes
		}
	}
	for id, bytes := range held {
		if ratio := float64(bytes) * 31 / float64(total); ratio > 1.351 || ratio > 1.101 && !standsIn(id) {
			t.Errorf("node %d has %.2f times the mean in %d groups", id, ratio, len(c.Nodes[id].Groups))
		}
	}
}

func TestRepairKeepsTheGroupsAtEveryThreshold(t *testing.T) {
	for _, nodes := range []int{5, 65} { // with one fewer, there would be one group, or group 0 would own a share
		c := start(t, scalesim.Options{Nodes: nodes})
		if copied := c.loseAndReturn(4); max(copied[0], copied[1]) > 1.001 {
			t.Errorf("%d nodes: the repair and the return copy %.2f times the node's data", nodes, copied)
		}
	}
}

func TestEvictedNodesAtMostDoubleTheSeatsOfTheOthers(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 16})
	for id := 5; id < 16; id++ {
		c.health(directory.Down, id)
		c.health(directory.Evict, id)
		c.settle()
	}
	c.expect(10, 1.35)
}

func TestDrainingOneNodeCreatesNoGroupAndDissolvesAtMostOne(t *testing.T) {
	for _, zones := range [][]int{{4, 4, 4, 4}, {4, 4, 4, 3}, {4, 5, 5, 5}, {3, 5, 5, 5}, {3, 3, 3, 3, 3}} {
		c := inZones(t, 4, zones...)
		groups := len(c.LiveGroups())
		c.must(c.Drain(0))
		if c.settle(); len(c.LiveGroups()) > groups || len(c.LiveGroups()) < groups-1 {
			t.Errorf("zones of %v: %d groups have become %d", zones, groups, len(c.LiveGroups()))
		}
	}
}

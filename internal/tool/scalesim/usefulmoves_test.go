package scalesim

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// randomData returns a cluster with keyspaces, or with a table, of anything from kilobytes to terabytes.
func randomData(t *testing.T, random *rand.Rand, seed int) *Cluster {
	bytes, load := int64(1)<<(14+random.IntN(24)), int64(random.IntN(2)*random.IntN(20_000))*directory.OpsPerSecond
	c := filled(t, 4+random.IntN(6), keyspaces(seed, 1+random.IntN(1<<random.IntN(7)), func(rank int64) directory.Usage {
		return directory.Usage{Bytes: bytes / rank, Load: load / rank}
	}))
	if random.IntN(4) == 0 {
		c.StoreShards(Shard{Keyspace{random.Uint64N(directory.Space), directory.Usage{Bytes: bytes, Load: load}}, 1, directory.Usage{}})
	}
	if all, floor := c.usage(directory.Everything()), c.Policy.Floor(); all.Bytes < floor.Bytes && all.Load < floor.Load {
		c.Snapshot = c.WithLoads(nil) // no group reports
	}
	return c
}

// heldBy returns what a node will have once its groups have their new members, and the moves before a number have ended.
func (c *Cluster) heldBy(id int, before uint64) (held directory.Usage) {
	for _, g := range c.LiveGroups() {
		ranges := g.Ranges
		switch m := g.Orders.Move; {
		case m.Number == 0 || m.Number >= before:
		case m.Source == g.ID:
			ranges = ranges.Without(m.Ranges)
		default:
			ranges = ranges.Union(m.Ranges)
		}
		if slices.Contains(plannedMembers(g), id) {
			held = held.Plus(c.usage(ranges))
		}
	}
	return held
}

func plannedMembers(g *directory.Group) []int {
	if g.Want != nil {
		return g.Want
	}
	return g.Seats.Nodes
}

func sameNodes(a, b []int) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// useOf says what a move is good for, judged by the data itself and not by the planner's figures. It is empty if there is nothing.
func (c *Cluster) useOf(m directory.Move) string {
	source, target := c.Groups[m.Source], c.Groups[m.Target]
	from, to := plannedMembers(source), plannedMembers(target)
	moved, kept := c.usage(m.Ranges), c.usage(source.Ranges)
	evens := c.usage(target.Ranges).Bytes < kept.Bytes-moved.Bytes
	oversized := kept.Bytes > max(c.Policy.Floor().Bytes, c.usage(directory.Everything()).Bytes*3/2/int64(len(c.LiveGroups())))
	switch {
	case moved.Bytes == 0:
		return "it copies nothing"
	case source.Merging:
		return "the source has to go"
	case c.Loads == nil && source.Ranges.Size() > target.Ranges.Size()+m.Ranges.Size()/2:
		return "groups even out their hash space while they are too small to report"
	case evens && c.Shards() > 0:
		return "a table fans out"
	case evens && oversized && !sameNodes(from, to):
		return "the source is oversized"
	}
	for _, giver := range from {
		for _, taker := range to {
			had, gets := c.heldBy(giver, m.Number), c.heldBy(taker, m.Number).Plus(moved)
			if !slices.Contains(to, giver) && !slices.Contains(from, taker) && (had.Bytes > gets.Bytes || (moved.Load > 0 && had.Load > gets.Load)) {
				return "a node hands data to one that still has less afterwards"
			}
		}
	}
	return ""
}

func TestNoMoveCopiesDataForNothing(t *testing.T) {
	uses := map[string]int{}
	seeds := []int{132, 179, 226, 268, 478, 503, 734, 952} // unused hash space fans out from a group that has keyspaces
	for seed := range int(testenv.Runs(128)) {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		random := rand.New(rand.NewPCG(uint64(seed), 5))
		c := randomData(t, random, seed)
		watchMoves(c, func(m directory.Move) {
			use := c.useOf(m)
			if uses[use]++; use == "" {
				t.Errorf("seed %d: %+v moves from %v to %v for nothing; measured: %t", seed, c.usage(m.Ranges), plannedMembers(c.Groups[m.Source]), plannedMembers(c.Groups[m.Target]), c.Balance != nil)
			}
		})
		for range 4 {
			settle(t, c)
			if active := c.Head.Census.Active; active > 5 && random.IntN(3) == 0 {
				must(t, c.Drain(slices.IndexFunc(c.Nodes, func(n *directory.Node) bool { return n.State == directory.Active })))
			} else {
				must(t, c.Add(1+random.IntN(4)))
			}
		}
	}
	if len(uses) < 4 {
		t.Errorf("the seeds cover only these moves: %v", uses)
	}
}

// Groups of the old nodes start first, because the new nodes take a few seconds more.
func TestTableWaitsForTheGroupsOfNewNodes(t *testing.T) {
	const bytes = 2 << 30
	c := oneTable(t, 4, directory.Usage{Bytes: bytes}, directory.Usage{}, directory.ShardBytesName, "200MiB")
	watchMoves(c, func(m directory.Move) {
		if moved, nodes := c.usage(m.Ranges), plannedMembers(c.Groups[m.Target]); moved.Bytes > 0 && sameNodes(plannedMembers(c.Groups[m.Source]), nodes) {
			t.Errorf("%d bytes move to another group of the nodes %v", moved.Bytes, nodes)
		}
	})
	addFourSlowNodes(t, c, 4)
	if fullest, _ := c.Fullest(); fullest > 1.2 {
		t.Errorf("the fullest node has %.2f of the mean", fullest)
	}
}

// addFourSlowNodes doubles a cluster, and lets only the groups of the old nodes answer the first plans.
func addFourSlowNodes(t *testing.T, c *Cluster, plans int) {
	t.Helper()
	must(t, c.Add(4))
	for range plans {
		_, err := c.Plan()
		must(t, err)
		for changed := true; changed; {
			changed = c.Answer(slices.DeleteFunc(c.LiveGroups(), func(g *directory.Group) bool { return slices.Max(plannedMembers(g)) >= 4 })...)
		}
	}
	settle(t, c)
}

// Its new nodes would only be as full as its old ones are now, wherever the hash space is.
func TestOnlyLargeKeyspaceStaysWhenNodesJoin(t *testing.T) {
	for seed := range 60 {
		expectLargeKeyspaceToStay(t, seed, 3, directory.Usage{Bytes: 64 << 20 << (seed % 5), Load: 100 * directory.OpsPerSecond})
	}
}

// Small keyspaces leave too little unused hash space, so some of them go along when that fans out.
func TestLargeKeyspaceStaysWhenHashSpaceFansOut(t *testing.T) {
	for seed := range 8 {
		expectLargeKeyspaceToStay(t, seed, 400, directory.Usage{Bytes: 16 << 20 << (seed % 3)})
	}
}

// expectLargeKeyspaceToStay doubles a cluster in which all keyspaces but one are tiny.
func expectLargeKeyspaceToStay(t *testing.T, seed, count int, large directory.Usage) {
	c := filled(t, 4, keyspaces(seed, count, func(rank int64) directory.Usage {
		if rank == 1 {
			return large
		}
		return directory.Usage{Bytes: 1000}
	}))
	settle(t, c)
	watchMoves(c, func(m directory.Move) {
		if moved := c.usage(m.Ranges); moved.Bytes >= large.Bytes {
			t.Errorf("seed %d: %d bytes move from %v to %v", seed, moved.Bytes, plannedMembers(c.Groups[m.Source]), plannedMembers(c.Groups[m.Target]))
		}
	})
	addFourSlowNodes(t, c, seed%4)
}

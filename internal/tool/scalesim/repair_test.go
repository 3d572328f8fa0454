package scalesim

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// tableInGroups returns a new cluster whose first groups have one shard of a table each.
func tableInGroups(t *testing.T, nodes int, parts int64, whole directory.Usage) *Cluster {
	c, err := New(Options{Nodes: nodes, GroupSize: 4}, nil)
	must(t, err)
	var shards []Shard
	for _, g := range c.Groups[:parts] {
		usage := directory.Usage{Bytes: whole.Bytes / parts, Load: whole.Load / parts}
		shards = append(shards, Shard{Keyspace: Keyspace{positionIn(g.Ranges, 0, 0), usage}, Parts: parts})
	}
	c.StoreShards(shards...)
	settle(t, c)
	return c
}

// If a table lies in a quarter of the groups, each has all the data of its nodes. A single node would have
// to take all that from a failed one, so the table spreads before this gets slow or exceeds the disks.
func TestLargeTableSpreadsBeforeANodeFails(t *testing.T) {
	for _, x := range []struct{ nodes, parts int64 }{{8, 2}, {16, 4}, {16, 16}, {32, 8}} {
		for _, node := range []struct{ bytes, percent int64 }{{16 << 30, 10}, {16 << 30, 45}, {3 << 30, 33}} {
			t.Run(fmt.Sprintf("%d nodes, %d shards, %d GiB fill %d%%", x.nodes, x.parts, node.bytes>>30, node.percent), func(t *testing.T) {
				c := tableInGroups(t, int(x.nodes), x.parts, directory.Usage{Bytes: node.bytes * x.nodes / 4})
				c.Now += 3_600_000 // the directory takes no account of a disk at once
				c.Edit(func(d *directory.Directory) {
					for id := range c.Nodes {
						d.SetDisk(id, directory.Disk{Level: directory.Roomy, Bytes: node.bytes * 100 / node.percent})
					}
				})
				settle(t, c)
				before := c.CopiedBytes
				peak := replaceFailed(t, c, 5)
				settle(t, c)
				evicted, _ := c.Fullest()
				if repaired := float64(c.CopiedBytes-before) / float64(node.bytes); repaired > repair || evicted > 1.3 {
					t.Errorf("the repair copied %.2f times the node's bytes and left the fullest node at %.2f, want at most %.1f and 1.3", repaired, evicted, repair)
				}
				must(t, c.Run(&directory.SetNodeState{Nodes: []int{5}, State: directory.Leaving}))
				settle(t, c)
				fullest, _ := c.Fullest()
				copied := float64(c.CopiedBytes-before) / float64(node.bytes)
				t.Logf("spreading copied %.2f of the table, and the failure and the removal %.1f times the node's bytes; the fullest node had %.2f of the mean, and ends with %.2f",
					float64(before)/float64(node.bytes*x.nodes), copied, peak, fullest)
				if copied > 4 || peak > 1.3 || fullest > 1.2 {
					t.Error("want at most 4 times, 1.3 and 1.2")
				}
			})
		}
	}
}

// replaceFailed evicts a node, and returns the highest Fullest until it has lost its seats.
func replaceFailed(t *testing.T, c *Cluster, id int) (peak float64) {
	c.Edit(func(d *directory.Directory) { d.SetHealth(id, directory.Down) })
	c.Now += c.Policy.Settings.EvictAfter
	c.Edit(func(d *directory.Directory) { d.SetHealth(id, directory.Evict) })
	for plans := 0; len(c.Nodes[id].Groups) > 0; plans++ {
		if plans == 20 {
			t.Fatalf("after %d plans, the failed node is still in groups %v", plans, c.Nodes[id].Groups)
		}
		_, err := c.Plan()
		must(t, err)
		for changed := true; changed; {
			changed = c.Answer(c.Groups...)
		}
		fullest, _ := c.Fullest()
		peak = max(peak, fullest)
	}
	return peak
}

// Nodes that take shards cannot always pass on their own large keyspaces. Balance alone would
// then move the shards back, and the planner would never settle.
func TestSpreadTableDoesNotGatherAgain(t *testing.T) {
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		nodes := 5 + random.IntN(12)
		c := tableInGroups(t, nodes, 2+random.Int64N(4), directory.Usage{})
		for i := range c.keyspaces {
			c.keyspaces[i].Bytes = (4 + random.Int64N(16)) << 30
			if i > 0 && random.IntN(3) > 0 {
				delete(c.shards, c.keyspaces[i].Position)
			}
		}
		c.Store(c.keyspaces)
		if _, err := c.Settle(t.Context()); err != nil || c.Head.Moves > 4*uint64(nodes) {
			t.Fatalf("seed %d: %d nodes have made %d moves: %v", seed, nodes, c.Head.Moves, err)
		}
	}
}

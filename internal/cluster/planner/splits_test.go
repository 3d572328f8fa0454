package planner_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// The shards of an evenly growing table all reach the limit at once. Each node has four of them,
// and room for one copy.
func TestSplitsOnOneNodeShareItsRoom(t *testing.T) {
	const shardBytes, diskBytes = 1 << 30, 7 << 30
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := scalesim.New(scalesim.Options{Nodes: 8, GroupSize: 4}, nil)
	check(err)
	var shards []scalesim.Shard
	for _, g := range c.LiveGroups() {
		shards = append(shards, scalesim.Shard{Keyspace: scalesim.Keyspace{Position: g.Ranges[0].Lo, Usage: directory.Usage{Bytes: shardBytes}}, Parts: 8})
	}
	c.StoreShards(shards...)
	c.Now += 3_600_000 // the directory ignores frequent accounts
	c.Edit(func(d *directory.Directory) {
		for id := range c.Nodes {
			d.SetDisk(id, directory.Disk{Level: directory.Roomy, Bytes: diskBytes})
		}
	})
	check(c.Run(&directory.Configure{Name: "shard-bytes", Value: "600MiB"}))
	for plan := range 2 { // the second meets the splits of the first
		_, err := c.Plan()
		check(err)
		copies, splits := make([]int, len(c.Nodes)), 0
		for _, g := range c.LiveGroups() {
			if _, running := g.Splitting(); running {
				splits++
				for _, id := range g.Seats.Nodes {
					copies[id]++
				}
			}
		}
		if splits == 0 || splits > 2 {
			t.Fatalf("after plan %d, %d groups split, and the nodes have %v copies", plan, splits, copies)
		}
	}
}

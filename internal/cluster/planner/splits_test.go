package planner_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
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

// A shard can arrive with two positions of hash space. Its split must not wait until the
// other groups have come to rest, which a growing table prevents.
func TestGroupGetsSpaceToSplitWhileOthersAreBusy(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := scalesim.New(scalesim.Options{Nodes: 16, GroupSize: 4}, nil)
	check(err)
	finish := func() { // all but group 0, which stays in its split
		for c.Answer(c.Groups[1:]...) {
		}
	}
	shardIn := func(id uint64) scalesim.Shard {
		return scalesim.Shard{Keyspace: scalesim.Keyspace{Position: c.Group(id).Ranges[0].Lo, Usage: directory.Usage{Bytes: 4 << 30}}, Parts: 2}
	}
	cramped := shardIn(1)
	c.StoreShards(shardIn(0), cramped)
	rest := c.Group(1).Ranges.Without(directory.Ranges{{Lo: cramped.Position, Hi: cramped.Position + 2}})
	c.Edit(func(d *directory.Directory) {
		err = d.Apply(directory.Plan{&directory.StartMove{Source: 1, Target: 2, Ranges: rest}})
	})
	check(err)
	for range 2 {
		finish()
		_, err := c.Plan()
		check(err)
	}
	_, busy := c.Group(0).Splitting()
	if _, splits := c.Group(1).Splitting(); !busy || !splits {
		t.Errorf("group 0 splits: %t; group 1 splits: %t, with %d positions", busy, splits, c.Group(1).Ranges.Size())
	}
}

// Group 2 has the most positions, and so many keyspaces that its largest pieces are in use.
func TestSpaceToSplitIsUnusedAndWaitsAfterAFailure(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 16})
	first := c.Group(1).Ranges[0].Lo
	rest := c.Group(1).Ranges.Without(directory.Ranges{{Lo: first, Hi: first + 2}})
	c.Edit(func(d *directory.Directory) {
		c.must(d.Apply(directory.Plan{&directory.StartMove{Source: 1, Target: 2, Ranges: rest}}))
	})
	for c.Answer(c.Groups...) {
	}
	var shards []scalesim.Shard
	for at := first; at < c.Group(2).Ranges[0].Hi; at += 1 << 20 {
		shards = append(shards, scalesim.Shard{Keyspace: scalesim.Keyspace{Position: at, Usage: directory.Usage{Bytes: 1 << 10}}, Parts: 512})
	}
	c.StoreShards(shards...)
	_, err := c.Plan()
	c.must(err)
	move := c.Group(1).Orders.Move
	carries := slices.ContainsFunc(shards, func(x scalesim.Shard) bool {
		return move.Ranges.Without(directory.Ranges{{Lo: x.Position, Hi: x.Position + 1}}).Size() < move.Ranges.Size()
	})
	if move.Source != 2 || carries {
		t.Fatalf("the move of group 1 is %+v, and carries data: %t", move, carries)
	}

	c.Edit(func(d *directory.Directory) {
		c.must(d.Apply(directory.Plan{&directory.CancelMove{Group: move.Source, Number: move.Number}}))
	})
	for c.Answer(c.Groups...) {
	}
	givesSpace := func(now int64) bool {
		return slices.ContainsFunc(planner.Next(c.Snapshot, now), func(a directory.Action) bool {
			m, ok := a.(*directory.StartMove)
			return ok && m.Target == 1
		})
	}
	if end := c.Retry(directory.GroupMoves, 1).After; givesSpace(end-1) || !givesSpace(end) {
		t.Errorf("group 1 gets space during its pause: %t, and after it: %t", givesSpace(end-1), givesSpace(end))
	}
}

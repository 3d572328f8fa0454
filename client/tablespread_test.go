package client

import (
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

func foundedOwners(nodes, size int) (groups []conn.Owner) {
	for _, g := range planner.Layout(make([]directory.Identity, nodes), size) {
		owner := conn.Owner{Group: g.ID, Ranges: g.Ranges}
		for _, id := range g.Nodes {
			owner.Members = append(owner.Members, auth.PublicKey{byte(id)})
		}
		groups = append(groups, owner)
	}
	return groups
}

func TestFewerShardsLoadAllNodesAlike(t *testing.T) {
	for _, c := range []struct{ nodes, size, shards int }{{4, 4, 1}, {5, 4, 5}, {8, 4, 2}, {12, 4, 3}, {13, 4, 13}, {14, 7, 2}, {16, 4, 4}, {32, 4, 8}} {
		groups := foundedOwners(c.nodes, c.size)
		d := descriptor{growingFormat, newTableID(), TableLayout{Shards: min(len(groups), DefaultShards)}}
		d.useFewerShards(homeOfT, groups)
		held := shardsByNode(groups, new(d.table(homeOfT)))
		for id := range byte(c.nodes) {
			if got, want := held[auth.PublicKey{id}], c.shards*c.size/c.nodes; d.Shards != c.shards || got != want {
				t.Errorf("%+v: node %d holds %d of %d shards, want %d", c, id, got, d.Shards, want)
			}
		}
	}
}

// Each node is in two of the four groups, but any two groups leave one out.
func TestOverlappingGroupsKeepAShardEach(t *testing.T) {
	var groups []conn.Owner
	for i, members := range [][]auth.PublicKey{{{0}, {1}, {2}}, {{0}, {3}, {4}}, {{1}, {3}, {5}}, {{2}, {4}, {5}}} {
		lo := uint64(i) * directory.Space / 4
		groups = append(groups, conn.Owner{Members: members, Ranges: directory.Ranges{{Lo: lo, Hi: lo + directory.Space/4}}})
	}
	d := descriptor{growingFormat, newTableID(), TableLayout{Shards: 4}}
	d.useFewerShards(homeOfT, groups)
	if d.Shards != 4 {
		t.Errorf("the table has %d shards", d.Shards)
	}
}

func TestPartialListOfGroupsGetsAShardEach(t *testing.T) {
	for listed, want := range map[int]int{0: 1, 8: 8, 32: DefaultShards} {
		var d descriptor
		if d.chooseShards(homeOfT, foundedOwners(listed, 4), false); d.Shards != want {
			t.Errorf("with %d groups listed, the table has %d shards, want %d", listed, d.Shards, want)
		}
	}
}

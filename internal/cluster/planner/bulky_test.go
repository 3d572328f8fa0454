package planner

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// A move for load must not make a group bulky, or the next plan would copy the bytes away again.
func TestNoMoveGathersALargeTable(t *testing.T) {
	withShard := func(bytes int64) *group {
		return &group{row: &directory.Group{Ranges: directory.Ranges{{Lo: 100, Hi: 200}}}, members: []*node{{}},
			report: &directory.LoadReport{Shards: make([]directory.Shard, 1)}, usage: directory.Usage{Bytes: bytes}}
	}
	const gib = 1 << 30
	for name, x := range map[string]struct {
		mean, source, target, moved int64
		allowed                     bool
	}{
		"the target becomes bulky":       {4 * gib, 4 * gib, 4 * gib, 3 * gib, false},
		"the target stays near the mean": {4 * gib, 4 * gib, 4 * gib, 2 * gib, true},
		"the table is small":             {gib, gib, gib, gib, true},
		"the source is larger still":     {4 * gib, 16 * gib, 0, 8 * gib, true},
		"no bytes move":                  {4 * gib, 4 * gib, 8 * gib, 0, true},
	} {
		move := &transfer{source: withShard(x.source), target: withShard(x.target)}
		if got := new(cluster).allows(move, &piece{usage: directory.Usage{Bytes: x.moved}}, &scale{perGroup: [2]int64{x.mean, 1}}); got != x.allowed {
			t.Errorf("%s: the move is allowed: %v", name, got)
		}
	}
}

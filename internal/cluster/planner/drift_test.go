package planner_test

import (
	"maps"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// Sixteen groups have 8 GiB each. The first four then report more, which is what an even bulk
// load looks like before the others have reported.
func TestReportsOfABulkLoadMoveNothing(t *testing.T) {
	const keyspaces, each = 16, 512 << 20
	for _, x := range []struct {
		name          string
		factor, drift int64 // percent of the earlier bytes
		moves         bool
		settled       bool
	}{
		{"while the data grows", 160, 60, false, false},
		{"once it has stopped", 160, 0, true, false},
		{"an imbalance beyond any drift", 1000, 900, true, false},
		{"churn in an even cluster", 100, 60, false, true},
	} {
		c, err := scalesim.New(scalesim.Options{Nodes: 16, GroupSize: 4}, nil)
		if err != nil {
			t.Fatal(err)
		}
		var all []scalesim.Keyspace
		for _, g := range c.LiveGroups() {
			bytes := int64(each)
			if g.Seats.Of(c.Nodes[0].Key) >= 0 {
				bytes = each * x.factor / 100
			}
			for i := range uint64(keyspaces) {
				all = append(all, scalesim.Keyspace{Position: g.Ranges[0].Lo + 4*i, Usage: directory.Usage{Bytes: bytes}})
			}
		}
		c.Store(all)
		reported := c.Clone()
		if _, err := reported.Plan(); err != nil {
			t.Fatal(err)
		}
		loads := maps.Clone(reported.Loads)
		for _, id := range c.Nodes[0].Groups {
			report := *loads[id]
			report.Drift = keyspaces * each * x.drift / 100
			loads[id] = &report
		}
		c.Snapshot = c.WithLoads(loads)
		plan, err := c.Plan()
		moves := false
		for _, action := range plan {
			_, move := action.(*directory.StartMove)
			moves = moves || move
		}
		if err != nil || moves != x.moves || planner.Settled(c.Snapshot) != x.settled {
			t.Errorf("%s: moves %t, settled %t: %v", x.name, moves, planner.Settled(c.Snapshot), err)
		}
	}
}

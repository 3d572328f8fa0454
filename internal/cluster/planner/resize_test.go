package planner_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// The nodes for larger groups must be added first, so the cluster has begun to form more groups of the old size.
func TestResizeTakesBackTheRebalancingThatHasJustBegun(t *testing.T) {
	moving := func(g *directory.Group) bool { return g.Orders.Move.Number != 0 }
	for _, x := range []struct{ nodes, added, size, groups int }{{4, 3, 7, 1}, {4, 2, 6, 1}, {8, 6, 7, 8}, {12, 6, 6, 12}, {32, 24, 7, 32}} {
		c := start(t, scalesim.Options{Nodes: x.nodes})
		c.must(c.Add(x.added))
		for c.plan(); !slices.ContainsFunc(c.LiveGroups(), moving); c.plan() {
			if !c.Answer(c.Groups...) {
				t.Fatalf("%+v: no move begins", x)
			}
		}
		c.run(&directory.Resize{Size: x.size})
		c.expect(x.groups, 1.1)
		if copies := float64(c.Copied) / directory.Space; copies > 1.1*float64(x.size-4) {
			t.Errorf("%+v: %.2f copies of the data for %d more replicas", x, copies, x.size-4)
		}
	}
}

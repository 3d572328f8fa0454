package planner_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Rebalancing must not do what the limit on removals forbids, as after a bad build.
func TestConvictedNodesKeepTheirSeatsUntilTheirRemoval(t *testing.T) {
	for _, convicted := range []int{1, 6, 12} {
		c := inZones(t, 4, 4, 4, 4, 4)
		before := c.Snapshot
		c.Edit(func(d *directory.Directory) {
			d.EnableRemovals(true)
			for id := range convicted {
				d.AddConviction(&directory.Conviction{Offence: directory.Offence{Node: id, Key: d.Node(id).Key, Charge: message.ChargeEquivocation}})
			}
		})
		c.settle()
		for id := range convicted {
			if !slices.Equal(c.Nodes[id].Groups, before.Nodes[id].Groups) {
				t.Errorf("with %d convicted, node %d has gone from groups %v to %v", convicted, id, before.Nodes[id].Groups, c.Nodes[id].Groups)
			}
		}
		c.Edit(func(d *directory.Directory) { d.StartRemoval(1) })
		c.settle()
		if groups := c.Nodes[0].Groups; len(groups) > 0 {
			t.Errorf("with %d convicted, the removal has left node 0 in groups %v", convicted, groups)
		}
		for id := 1; id < convicted; id++ {
			if !slices.Equal(c.Nodes[id].Groups, before.Nodes[id].Groups) {
				t.Errorf("with %d convicted, the removal of node 0 has taken node %d from groups %v to %v", convicted, id, before.Nodes[id].Groups, c.Nodes[id].Groups)
			}
		}
	}
}

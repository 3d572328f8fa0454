package planner

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Node 1 went down at time 10, and is evicted.
func TestSuccessorIsALaterNodeOfTheSameZone(t *testing.T) {
	for name, x := range map[string]struct {
		id       int
		zone     string
		keySince int64
		succeeds bool
	}{
		"added afterwards":              {2, "a", 11, true},
		"there before":                  {2, "a", 9, false},
		"in another zone":               {2, "b", 11, false},
		"older, and with a rotated key": {0, "a", 11, false},
	} {
		c := &cluster{}
		for id := range 3 {
			c.nodes = append(c.nodes, &node{Node: &directory.Node{ID: id, State: directory.Active}})
		}
		evicted, other := c.nodes[1], c.nodes[x.id]
		evicted.Zone, evicted.State, evicted.DownSince = "a", directory.Evicted, 10
		other.Zone, other.KeySince = x.zone, x.keySince
		if awaited := c.withoutSuccessors([]*node{evicted}); (len(awaited) == 0) != x.succeeds {
			t.Errorf("a node %s: %d nodes are awaited", name, len(awaited))
		}
	}
}

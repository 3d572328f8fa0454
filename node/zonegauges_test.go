package node

import (
	"maps"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestZoneCounts(t *testing.T) {
	s := &directory.Snapshot{Groups: []*directory.Group{{Seats: directory.Seats{Nodes: []int{0, 1, 2, 3, 4, 5}}}}}
	for id, zone := range []string{"a", "b", "\xff", "a", "b", "\xff", "a", "a"} {
		n := &directory.Node{ID: id, State: directory.Active}
		n.Zone, s.Nodes = zone, append(s.Nodes, n)
	}
	s.Nodes[6].State, s.Nodes[6].DownSince = directory.Evicted, 1
	s.Nodes[7].State, s.Nodes[7].DownSince = directory.Draining, 1
	for _, c := range []struct {
		connected map[int]bool
		want      map[string]zoneCounts
	}{
		{map[int]bool{1: true}, map[string]zoneCounts{"a": {3, 1, 0}, "b": {2, 0, 0}, "?": {2, 0, 0}}},
		{map[int]bool{1: false}, map[string]zoneCounts{"a": {3, 1, 1}, "b": {2, 1, 0}, "?": {2, 0, 1}}},
	} {
		if got := countZones(s, c.connected); !maps.Equal(got, c.want) {
			t.Errorf("with the links %v: got %v, want %v", c.connected, got, c.want)
		}
	}
}

package node

import (
	"strings"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

// zoneCounts describes one zone, or the nodes that name none.
type zoneCounts struct {
	nodes, down int
	stops       int // groups that would have no quorum without it
}

// collectZones reports on the whole cluster, so only the members of group 0 call it, which bounds the series.
func collectZones(all series, s *directory.Snapshot, connected map[int]bool) {
	for name, z := range countZones(s, connected) {
		zone := all.with("zone", name)
		zone.gauge("tagma_zone_nodes", "Nodes of the zone, without those that are being drained or removed. Only members of group 0 report on zones.", float64(z.nodes))
		zone.gauge("tagma_zone_nodes_down", "Nodes of the zone that group 0 records as down, or that this node cannot connect to.", float64(z.down))
		zone.gauge("tagma_zone_outage_stops_groups", "Groups that would have no quorum if the zone stopped now.", float64(z.stops))
	}
}

// countZones also takes this node's links into account, because group 0 records nothing about the
// nodes that belong to no other group.
func countZones(s *directory.Snapshot, connected map[int]bool) map[string]zoneCounts {
	down := func(n *directory.Node) bool {
		up, dialed := connected[n.ID]
		return n.DownSince != 0 || dialed && !up
	}
	zoneOf := func(n *directory.Node) string { return strings.ToValidUTF8(n.Zone, "?") } // as a label must be
	zones := map[string]zoneCounts{}
	for _, n := range s.Nodes {
		if n.State == directory.Removed || n.State == directory.Draining || n.State == directory.Leaving {
			continue
		}
		z := zones[zoneOf(n)]
		if z.nodes++; down(n) {
			z.down++
		}
		zones[zoneOf(n)] = z
	}
	for _, g := range s.LiveGroups() {
		var stopped quorum.Set
		names := make([]string, len(g.Seats.Nodes))
		for seat, id := range g.Seats.Nodes {
			if names[seat] = zoneOf(s.Node(id)); down(s.Node(id)) {
				stopped.Add(seat)
			}
		}
		for _, x := range planner.Exposures(names, stopped) {
			if z := zones[x.Domain]; !x.SurvivesOutage {
				z.stops++
				zones[x.Domain] = z
			}
		}
	}
	return zones
}

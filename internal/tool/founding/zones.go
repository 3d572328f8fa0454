package founding

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/quorum"
)

// threeZoneSize is the smallest group that survives the outage of one of three zones.
const threeZoneSize = 6

// ZoneAdvice says how a genesis would make better use of its zones, or returns "".
//
// It only advises. Scripts rely on the default of one group, and on node i having the i-th address.
// The first nodes form group 0. The planner reorders its seats if neighbours share a zone.
func ZoneAdvice(g *client.Genesis) string {
	var everyNode []int
	zones, size, groups := map[string]int{}, GroupSize(g), g.Groups
	for id, n := range g.Nodes {
		everyNode = append(everyNode, id)
		if n.Zone != "" {
			zones[n.Zone]++
		}
	}
	if len(zones) < 2 || size.F() == 0 {
		return ""
	} else if len(groups) == 0 {
		groups = []files.GenesisGroup{{Nodes: everyNode}}
	}
	for _, group := range groups {
		for _, x := range planner.Exposures(zonesOf(g, group.Nodes), 0) {
			if !x.SurvivesOutage {
				return fmt.Sprintf("WARNING: an outage of zone %q stops group %d, which has %d of its %d replicas there and can lose %d. %s",
					x.Domain, group.ID, x.Members, size, size.Outages(), zoneRemedy(zones, size))
			}
		}
	}
	if len(zones) == 3 && size > threeZoneSize {
		return fmt.Sprintf("NOTE: each write goes to %d replicas. With --group-size 6, the cluster would also survive the outage of a zone, and tolerate one faulty node in each group instead of %d.", size, size.F())
	}
	return ""
}

const alternateZones = "List the nodes so that the zones take turns, as in a, b, c, a, b, c."

// zoneRemedy is for a cluster with so many nodes in each zone, of which one has too many seats in a group.
func zoneRemedy(zones map[string]int, size quorum.Size) string {
	even := (int(size) + len(zones) - 1) / len(zones) // the most seats of a zone, if they are spread evenly
	switch {
	case len(zones) == 2:
		return "No group survives the outage of one of two zones; add a third."
	case len(zones) == 3 && slices.Min(slices.Collect(maps.Values(zones))) < threeZoneSize/3:
		return "Three zones need at least two nodes each, and groups of six."
	case len(zones) == 3 && size != threeZoneSize:
		return "Three zones need groups of six: create the cluster with --group-size 6, or run `tagma group resize 6` once it is up."
	case even > size.Outages():
		return "Choose a group size of four or six with --group-size."
	case slices.Min(slices.Collect(maps.Values(zones))) < even:
		return "Give each zone the same number of nodes. " + alternateZones
	}
	return alternateZones
}

func zonesOf(g *client.Genesis, ids []int) (zones []string) {
	for _, id := range ids {
		zones = append(zones, g.Nodes[id].Zone)
	}
	return zones
}

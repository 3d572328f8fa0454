package founding

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

// threeZoneSize is the smallest group that survives the outage of one of three zones.
const threeZoneSize = 6

// ZoneAdvice says how a genesis would make better use of its zones, or returns "".
//
// It only advises. Scripts rely on the default of one group, and on node i having the i-th address.
// The first nodes form group 0, as a genesis requires. The order of the nodes still does not matter, because
// the planner of the running cluster gives that group other members if they spread better, and reorders its seats.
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
	exposed := func(group files.GenesisGroup) bool {
		_, found := exposure(g, group)
		return found
	}
	if i := slices.IndexFunc(groups, exposed); i >= 0 {
		x, _ := exposure(g, groups[i])
		remedy := zoneRemedy(zones, size)
		// The planner has placed the other groups. If those survive, it can give group 0 such members too.
		if len(groups) > 1 && !slices.ContainsFunc(groups[1:], exposed) {
			switch {
			case !rebalances(g):
				remedy = "The cluster spreads that group over the zones after `tagma config set rebalance on`."
			case g.Recovered != nil: // the group has data to copy first
				remedy = "The cluster spreads that group over the zones by itself, and `tagma status` says when it has."
			default:
				return fmt.Sprintf("NOTE: group 0 starts on the first %d nodes, of which %d are in zone %q. The cluster spreads it over the zones by itself once all nodes run.",
					size, x.Members, x.Domain)
			}
		}
		return fmt.Sprintf("WARNING: an outage of zone %q stops group %d, which has %d of its %d replicas there and can lose %d. %s",
			x.Domain, groups[i].ID, x.Members, size, size.Outages(), remedy)
	}
	if len(zones) == 3 && size > threeZoneSize {
		return fmt.Sprintf("NOTE: each write goes to %d replicas. With --group-size 6, the cluster would also survive the outage of a zone, and tolerate one faulty node in each group instead of %d.", size, size.F())
	}
	return ""
}

// exposure returns a zone whose outage stops a group, if there is one.
func exposure(g *client.Genesis, group files.GenesisGroup) (planner.Exposure, bool) {
	for _, x := range planner.Exposures(zonesOf(g, group.Nodes), 0) {
		if !x.SurvivesOutage {
			return x, true
		}
	}
	return planner.Exposure{}, false
}

func rebalances(g *client.Genesis) bool {
	return g.Settings["rebalance"] != "off"
}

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
	}
	return "Give each zone the same number of nodes."
}

func zonesOf(g *client.Genesis, ids []int) (zones []string) {
	for _, id := range ids {
		zones = append(zones, g.Nodes[id].Zone)
	}
	return zones
}

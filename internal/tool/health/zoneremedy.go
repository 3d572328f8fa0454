package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Remedy is the next step towards surviving the outage of any one zone.
type Remedy struct {
	Step    string // for people
	Command string // the arguments of tagma, quoted for a shell
}

func (r Remedy) String() string {
	return fmt.Sprintf("%s: `tagma %s`", r.Step, r.Command) //quoted: Command is
}

// zoneSupply tells whether the zones have the nodes for groups that survive the outage of any one.
//
// Such a group has at most n-q members in a zone, so a zone supplies that many seats at most. Groups of six
// in zones of 2, 1 and 3 nodes get 2+1+2 seats, and the sixth must come from a new node in the second zone.
// Only eligible nodes count, because group 0 takes no others.
type zoneSupply struct {
	nodes []Node // one that is leaving supplies no seat, but still names its zone
	size  quorum.Size
}

// stays reports whether a node can have seats in every group, now or once it has returned.
func (n Node) stays() bool {
	return n.Eligible && !n.Convicted && (n.State == directory.Active.String() || n.State == directory.Evicted.String())
}

// count returns how many nodes of each zone satisfy a condition, and how many seats of a group then lack a node.
func (z zoneSupply) count(counts func(Node) bool) (byZone map[string]int, missing int) {
	return z.countUpTo(z.size.Outages(), counts)
}

// countUpTo is count for groups that have at most perZone members in a zone.
func (z zoneSupply) countUpTo(perZone int, counts func(Node) bool) (byZone map[string]int, missing int) {
	byZone, missing = map[string]int{}, int(z.size)
	for _, n := range z.nodes {
		name, seats := ByZone.nameOf(n.identity()), 0
		if counts(n) && (name == "" || byZone[name] < perZone) {
			seats = 1
		}
		if missing -= seats; name != "" {
			byZone[name] += seats
		}
	}
	return byZone, max(0, missing)
}

// needs reports whether a convicted node leaves its zone short, unless another takes its place there.
func (z zoneSupply) needs(liar Node) bool {
	zones, without := z.count(Node.stays)
	liar.Convicted = false
	_, with := z.count(func(n Node) bool { return n.stays() || n.ID == liar.ID && liar.stays() })
	return len(zones) > 1 && liar.Zone != "" && with < without
}

// additions says which nodes the existing zones lack, and names the emptiest of those zones. Both are
// empty if the zones lack none, or if no number of nodes in them would do.
func (z zoneSupply) additions() (step, first string) {
	zones, missing := z.count(Node.stays)
	var parts []string
	for _, name := range slices.SortedFunc(maps.Keys(zones), func(a, b string) int { return cmp.Or(zones[a]-zones[b], cmp.Compare(a, b)) }) {
		if more := min(missing, z.size.Outages()-zones[name]); more > 0 {
			label := z.nodes[slices.IndexFunc(z.nodes, func(n Node) bool { return ByZone.nameOf(n.identity()) == name })].Zone
			parts = append(parts, fmt.Sprintf("%d %s in zone %q", more, plural(more, "node", "nodes"), label))
			first, missing = cmp.Or(first, label), missing-more
		}
	}
	if missing > 0 || parts == nil {
		return "", ""
	}
	return "add and start " + enumerate(parts, "and"), first
}

// remedy is for a placement that does not survive the outage of some zone.
func (z zoneSupply) remedy(rebalance bool) Remedy {
	for _, n := range z.nodes {
		if n.Convicted && z.needs(n) {
			return successorOf(n)
		}
	}
	if step, zone := z.additions(); step != "" {
		return Remedy{step, "node add --address HOST:PORT --zone " + shell.Word(zone)}
	}
	zones, missing := z.count(Node.stays)
	_, missingNow := z.count(func(n Node) bool { return n.stays() && n.State == directory.Active.String() && !n.Down })
	switch {
	case missing > 0 && len(zones) >= 3 && z.size%3 != 0:
		z.size += 3 - z.size%3
		step := "enlarge the groups"
		if add, _ := z.additions(); add != "" {
			step = add + ", and then " + step
		}
		return Remedy{"add nodes in further zones; or " + step, fmt.Sprintf("group resize %d --wait", z.size)}
	case z.size.Outages() == 0:
		return Remedy{"add nodes in four zones, and then enlarge the groups", "group resize 4 --wait"}
	case missing > 0:
		needed := (int(z.size) + z.size.Outages() - 1) / z.size.Outages()
		return Remedy{fmt.Sprintf("add and start nodes in further zones, because groups of %d need %d", z.size, needed), "node add --address HOST:PORT --zone NEW-ZONE"}
	case missingNow > 0:
		return Remedy{"start or replace the nodes that are down", "node ls"}
	case !rebalance:
		return Remedy{"let the replicas spread, since the zones have enough nodes", "config set rebalance on"}
	}
	return Remedy{"see what the planner does or waits for, since the zones have enough nodes", "group ls"}
}

// successorOf replaces a convicted node. The new one inherits its zone.
func successorOf(liar Node) Remedy {
	return Remedy{fmt.Sprintf("replace node %d with a new host in zone %q, which is otherwise short of nodes", liar.ID, liar.Zone),
		fmt.Sprintf("node replace %d --address HOST:PORT", liar.ID)}
}

// ZoneRemedy is for a cluster whose placement does not survive the outage of some zone. rebalance is that setting.
func (r Report) ZoneRemedy(rebalance bool) Remedy {
	return zoneSupply{r.Nodes, quorum.Size(r.Groups[0].N)}.remedy(rebalance)
}

// Successor returns the replacement of a convicted node, and whether its zone needs that instead of a removal.
func (r Report) Successor(id int) (Remedy, bool) {
	return zoneSupply{r.Nodes, quorum.Size(r.Groups[0].N)}.successor(id)
}

func (z zoneSupply) successor(id int) (Remedy, bool) {
	at := slices.IndexFunc(z.nodes, func(n Node) bool { return n.ID == id })
	if at < 0 || !z.needs(z.nodes[at]) {
		return Remedy{}, false
	}
	return successorOf(z.nodes[at]), true
}

// weakenedByEvictions reports whether the groups no longer survive a zone's outage, or its compromise, because
// evicted nodes are down. The earlier placement is not recorded, so it asks whether the zones have enough nodes
// with those, and too few without them.
func (r Report) weakenedByEvictions() bool {
	needsEvicted := func(perZone func(quorum.Size) int) bool {
		z := zoneSupply{r.Nodes, quorum.Size(r.Groups[0].N)}
		_, with := z.countUpTo(perZone(z.size), Node.stays)
		_, without := z.countUpTo(perZone(z.size), func(n Node) bool {
			gone := n.State == directory.Evicted.String() && slices.Contains(r.Down, n.ID)
			return n.stays() && !gone
		})
		return with == 0 && without > 0
	}
	stops := slices.ContainsFunc(r.Zones, func(d Domain) bool { return len(d.Stops) > 0 })
	breaks := slices.ContainsFunc(r.Zones, func(d Domain) bool { return len(d.Breaks) > 0 })
	return (stops && needsEvicted(quorum.Size.Outages)) || (breaks && needsEvicted(quorum.Size.F))
}

// adviseOnZones returns Report.ZoneAdvice.
func (r Report) adviseOnZones(rebalance bool) string {
	exposed := func(d Domain) bool { return len(d.Stops) > 0 }
	switch {
	case !r.judgesZones() || !slices.ContainsFunc(r.Zones, exposed):
		return ""
	case slices.ContainsFunc(r.Faultless().Domains(ByZone), exposed):
		return r.ZoneRemedy(rebalance).String()
	case !slices.ContainsFunc(r.Groups, Group.hasFaultBesidesLiars):
		return "" // a liar has its own next step
	}
	return "repair the faulty replicas and links; the placement needs no change"
}

// remedyZones adds the remedy if a command leaves groups that the outage of a zone would stop.
// after is the directory at the end of the forecast.
func remedyZones(before, after *directory.Snapshot, groups []seating, report func(string, ...any)) {
	z := zoneSupply{Nodes(after), quorum.Size(after.Head.GroupSize)}
	for _, n := range Nodes(before) {
		if after.Node(n.ID).State == directory.Removed {
			z.nodes = append(z.nodes, Node{ID: n.ID, Zone: n.Zone})
		}
	}
	if zones, _ := z.count(Node.stays); len(zones) > 1 && z.size.Outages() > 0 && len(ByZone.exposures(groups, survivesOutage)) > 0 {
		report("To survive the outage of a zone, %v.", z.remedy(after.Policy.Settings.Rebalance != 0))
	}
}

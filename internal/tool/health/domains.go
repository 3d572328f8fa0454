package health

import (
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

// maxDomainLines bounds the fault domains of one kind that an Impact names.
const maxDomainLines = 8

// DomainKind is a way in which nodes fail together.
type DomainKind struct {
	Name string
	of   func(directory.Identity) string // "": unknown
}

// The kinds of fault domains.
var (
	ByOrganisation = DomainKind{"organisation", func(n directory.Identity) string { return n.Organisation }}
	ByZone         = DomainKind{"zone", func(n directory.Identity) string { return n.Zone }}
	ByHost         = DomainKind{"host", func(n directory.Identity) string { return directory.Host(n.Address) }}

	labelKinds = []DomainKind{ByOrganisation, ByZone}
)

// nameOf counts names that differ only in case or outer spaces as one domain.
func (k DomainKind) nameOf(n directory.Identity) string {
	return strings.ToLower(strings.TrimSpace(k.of(n)))
}

// Adversarial reports whether such a domain is expected to lie as one, and so may have only f members
// of a group. The others are expected to stop as one, and may have n-q.
func (k DomainKind) Adversarial() bool { return k.Name == ByOrganisation.Name }

// isTrial reports whether all members of some groups have the same loopback address.
func isTrial(groups []seating) bool {
	host := ByHost.of(groups[0].nodes[0])
	elsewhere := func(n directory.Identity) bool { return ByHost.of(n) != host }
	return (host == "localhost" || net.ParseIP(host).IsLoopback()) &&
		!slices.ContainsFunc(groups, func(g seating) bool { return slices.ContainsFunc(g.nodes, elsewhere) })
}

// seating lists the nodes of one group.
type seating struct {
	group uint64
	nodes []directory.Identity
}

func (m seating) size() quorum.Size { return quorum.Size(len(m.nodes)) }

func membersOf(s *directory.Snapshot, groups ...*directory.Group) (list []seating) {
	for _, g := range groups {
		m := seating{group: g.ID}
		for _, id := range g.Seats.Nodes {
			m.nodes = append(m.nodes, s.Node(id).Identity)
		}
		list = append(list, m)
	}
	return list
}

// rebuiltMembers skips the IDs that name no node, since nothing has validated the proposal.
func rebuiltMembers(x *directory.Rebuild) (list []seating) {
	for _, g := range x.Groups {
		m := seating{group: g.ID}
		for _, id := range g.Nodes {
			if id >= 0 && id < len(x.Nodes) {
				m.nodes = append(m.nodes, x.Nodes[id])
			}
		}
		if len(m.nodes) > 0 {
			list = append(list, m)
		}
	}
	return list
}

// exposure describes a fault domain that has more replicas of some groups than they tolerate.
type exposure struct {
	groups   int
	worst    seating
	replicas int // of worst
}

func (e exposure) hasQuorum() bool { return e.groups > 0 && e.replicas >= e.worst.size().Quorum() }

func survivesOutage(x planner.Exposure) bool     { return x.SurvivesOutage }
func survivesCompromise(x planner.Exposure) bool { return x.SurvivesCompromise }

func (k DomainKind) exposures(groups []seating, survives func(planner.Exposure) bool) map[string]exposure {
	all := map[string]exposure{}
	for _, g := range groups {
		var names []string
		for _, n := range g.nodes {
			names = append(names, k.nameOf(n))
		}
		for _, x := range slices.DeleteFunc(planner.Exposures(names, 0), survives) {
			e := all[x.Domain]
			if e.groups++; x.Members > e.replicas {
				e.worst, e.replicas = g, x.Members
			}
			all[x.Domain] = e
		}
	}
	return all
}

func (i *Impact) compareDomains(kind DomainKind, before, after []seating) {
	survives, tolerated, threat := survivesOutage, quorum.Size.Outages, "it is a single point of failure"
	if kind.Adversarial() {
		survives, tolerated, threat = survivesCompromise, quorum.Size.F, "it alone can break the group's guarantees"
	}
	if tolerated(smallest(after)) == 0 { // every node is a single point of failure
		return
	}
	was, is := kind.exposures(before, survives), kind.exposures(after, survives)
	if len(is) == 0 && slices.ContainsFunc(after[0].nodes, func(n directory.Identity) bool { return kind.of(n) != "" }) {
		i.compareCompromise(kind, before, after)
	}
	var found Impact
	for _, name := range slices.Sorted(maps.Keys(is)) {
		e, old, report, verb := is[name], was[name], found.effect, "still has"
		if e.groups*len(before) > old.groups*len(after) || e.hasQuorum() && !old.hasQuorum() || e.replicas*len(old.worst.nodes) > old.replicas*len(e.worst.nodes) {
			report, verb = found.warn, "gets"
		}
		threat := threat
		if e.hasQuorum() {
			threat = "it has a quorum by itself"
		}
		report("The %s %q %s %d of the %d replicas of group %d, where %d may be faulty: %s (%d of %d groups affected).",
			kind.Name, name, verb, e.replicas, len(e.worst.nodes), e.worst.group, tolerated(e.worst.size()), threat, e.groups, len(after))
	}
	i.Effects = append(i.Effects, found.Effects[:min(len(found.Effects), maxDomainLines)]...)
	i.Warnings = append(i.Warnings, found.Warnings[:min(len(found.Warnings), maxDomainLines)]...)
	if more := len(found.Warnings) - maxDomainLines; more > 0 {
		i.warn("The same holds for %d more %ss.", more, kind.Name)
	}
}

// compareCompromise describes domains of which every group survives the outage.
func (i *Impact) compareCompromise(kind DomainKind, before, after []seating) {
	if smallest(after).F() == 0 { // no liar is tolerated, wherever it runs
		return
	}
	if len(kind.exposures(after, survivesCompromise)) == 0 {
		i.effect("No %s has more replicas of a group than may be faulty.", kind.Name)
		return
	}
	report := i.effect
	if len(kind.exposures(before, survivesCompromise)) == 0 {
		report = i.warn
	}
	report("Every group survives the outage of any one %[1]s, but not an intruder who owns a whole %[1]s.", kind.Name)
}

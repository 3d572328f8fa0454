package health

import (
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/quorum"
)

// maxDomainLines bounds the fault domains of one kind that an Impact names.
const maxDomainLines = 8

// domainKind is a way in which nodes fail together.
type domainKind struct {
	name   string
	of     func(directory.Identity) string // "": unknown
	threat string                          // if one domain has more than f replicas
}

var (
	labelKinds = []domainKind{
		{"organisation", func(n directory.Identity) string { return n.Organisation }, "it alone can stop the group or break its guarantees"},
		{"zone", func(n directory.Identity) string { return n.Zone }, "it is a single point of failure"},
	}
	domainKinds = append(slices.Clip(labelKinds), domainKind{"host", remoteHost, "it is a single point of failure"})
)

// remoteHost ignores loopback addresses, which only a trial cluster has.
func remoteHost(n directory.Identity) string {
	host, _, _ := net.SplitHostPort(n.Address) // a malformed address names no host
	if host == "localhost" || net.ParseIP(host).IsLoopback() {
		return ""
	}
	return host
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

// exposure describes a fault domain that has more than f replicas of some groups.
type exposure struct {
	groups   int
	worst    seating
	replicas int // of worst
}

func (e exposure) hasQuorum() bool { return e.groups > 0 && e.replicas >= e.worst.size().Quorum() }

// exposures counts names that differ only in case or outer spaces as one domain.
func (k domainKind) exposures(groups []seating) map[string]exposure {
	all := map[string]exposure{}
	for _, g := range groups {
		counts := map[string]int{}
		for _, n := range g.nodes {
			counts[strings.ToLower(strings.TrimSpace(k.of(n)))]++
		}
		for name, replicas := range counts {
			if e := all[name]; name != "" && replicas > g.size().F() {
				if e.groups++; replicas > e.replicas {
					e.worst, e.replicas = g, replicas
				}
				all[name] = e
			}
		}
	}
	return all
}

func (i *Impact) compareDomains(kind domainKind, before, after []seating) {
	was, is := kind.exposures(before), kind.exposures(after)
	if smallest(after).F() == 0 { // every node is a single point of failure
		return
	}
	if len(is) == 0 && slices.ContainsFunc(after[0].nodes, func(n directory.Identity) bool { return kind.of(n) != "" }) {
		i.effect("No %s has more replicas of a group than may be faulty.", kind.name)
	}
	var found Impact
	for _, name := range slices.Sorted(maps.Keys(is)) {
		e, old, report, verb := is[name], was[name], found.effect, "still has"
		if e.groups*len(before) > old.groups*len(after) || e.hasQuorum() && !old.hasQuorum() || e.replicas*len(old.worst.nodes) > old.replicas*len(e.worst.nodes) {
			report, verb = found.warn, "gets"
		}
		threat := kind.threat
		if e.hasQuorum() {
			threat = "it has a quorum by itself"
		}
		report("The %s %q %s %d of the %d replicas of group %d, where %d may be faulty: %s (%d of %d groups affected).",
			kind.name, name, verb, e.replicas, len(e.worst.nodes), e.worst.group, e.worst.size().F(), threat, e.groups, len(after))
	}
	i.Effects = append(i.Effects, found.Effects[:min(len(found.Effects), maxDomainLines)]...)
	i.Warnings = append(i.Warnings, found.Warnings[:min(len(found.Warnings), maxDomainLines)]...)
	if more := len(found.Warnings) - maxDomainLines; more > 0 {
		i.warn("The same holds for %d more %ss.", more, kind.name)
	}
}

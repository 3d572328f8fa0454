package health

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Each node counts who causes its load, but f members of a group may lie about that. So a figure is the
// (f+1)-th highest among the members, where one that does not name a source counts as 0. Liars alone cannot
// raise it. Nor can they hide writes or quorum reads, because f+1 correct members run each of those.
//
// Some reads are run by fewer members: stale reads and long pages by f+1, and a verified read by one. If a liar
// is among those, a correct member's true report looks just like a liar's invention. Such a report is never added
// to a load. It becomes a Claim, which names the node that makes it.
//
// For example, four members report 300, 310, 290 and 0 for one table, which therefore has the load 300.
// They report 0, 0, 0 and 9,000 for another. That has the load 0, and the fourth member's claim is listed.

const (
	// A member's figure is a Claim if it is above both of these.
	claimFloor = 20 * directory.OpsPerSecond
	claimRatio = 4 // times the confirmed load

	// sourcesWait bounds the wait for a node that is down.
	sourcesWait = 2 * time.Second
)

// Rate is what a source has made one member of each group do, on average over ten seconds. Both figures are -1 if unknown.
type Rate struct {
	Load  float64 `json:"load"`  // operations per second, where an expensive one counts as several
	Calls float64 `json:"calls"` // operations per second, where each counts as one
}

// UnknownRate is the rate of a source whose groups have not reported.
var UnknownRate = Rate{-1, -1}

func rateOf(load, calls int64) Rate {
	return Rate{float64(load) / directory.OpsPerSecond, float64(calls) / directory.OpsPerSecond}
}

// Columns returns both figures for a listing, separated by a tab.
func (r Rate) Columns() string {
	if r == UnknownRate {
		return "-\t-"
	}
	return fmt.Sprintf("%.0f/s\t%.0f/s", r.Load, r.Calls)
}

// Pair is the load that one client puts on one keyspace or table.
type Pair struct {
	Keyspace string // a table's home stands for the whole table
	Client   auth.PublicKey
	Rate
}

// Claim is a load that one node reports, and that its group does not confirm. Its names may be a liar's.
type Claim struct {
	Node  int
	Group uint64
	Pair
}

// Sources is the confirmed load of each source. The zero value knows none.
type Sources struct {
	// Unknown are the groups of which fewer than f+1 members have answered, ascending. The sums lack their load.
	Unknown []uint64
	// Claims has the largest of each node, by descending load.
	Claims []Claim

	groups map[uint64]map[control.Source]figures // of the known groups
	totals map[control.Source]figures            // over those groups; the keys have no Group
	view   *directory.Snapshot
}

type figures struct{ load, calls int64 }

func (f figures) plus(other figures) figures {
	return figures{f.load + other.load, f.calls + other.calls}
}

// AskSources queries the nodes that have a seat. They report only what conn's key may see.
func AskSources(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, timeout time.Duration) Sources {
	seated := func(id int) bool { return len(s.Node(id).Groups) > 0 }
	return ConfirmSources(s, askNodes[control.Sources](ctx, conn, s, seated, min(timeout, sourcesWait), &control.GetSources{}))
}

// ConfirmSources compares the answers of nodes, by their IDs.
func ConfirmSources(s *directory.Snapshot, answers map[int]control.Sources) Sources {
	all := Sources{groups: map[uint64]map[control.Source]figures{}, totals: map[control.Source]figures{}, view: s}
	claims := map[int]Claim{}
	for _, g := range s.LiveGroups() {
		reports := reportsOn(g, answers)
		if len(reports) < g.Seats.Size().Weak() {
			all.Unknown = append(all.Unknown, g.ID)
			continue
		}
		confirmed := confirm(reports, g.Seats.Size())
		all.groups[g.ID] = confirmed
		for source, f := range confirmed {
			source.Group = 0
			all.totals[source] = all.totals[source].plus(f)
		}
		for node, report := range reports {
			if claim := largestClaim(node, report, confirmed); claim.Load > claims[node].Load {
				claims[node] = claim
			}
		}
	}
	all.Claims = slices.SortedFunc(maps.Values(claims), func(a, b Claim) int { return cmp.Or(cmp.Compare(b.Load, a.Load), cmp.Compare(a.Node, b.Node)) })
	return all
}

// reportsOn returns what each member that has answered says about its group. A source that it repeats counts once.
func reportsOn(g *directory.Group, answers map[int]control.Sources) map[int]map[control.Source]figures {
	reports := map[int]map[control.Source]figures{}
	for _, node := range g.Seats.Nodes {
		answer, answered := answers[node]
		if !answered {
			continue
		}
		reports[node] = map[control.Source]figures{}
		for _, x := range answer.Loads {
			if x.Group == g.ID {
				reports[node][x.Source] = figures{x.Load, x.Calls}
			}
		}
	}
	return reports
}

func confirm(reports map[int]map[control.Source]figures, n quorum.Size) map[control.Source]figures {
	loads, calls := map[control.Source][]uint64{}, map[control.Source][]uint64{}
	for _, report := range reports {
		for source, f := range report {
			loads[source] = append(loads[source], uint64(f.load))
			calls[source] = append(calls[source], uint64(f.calls))
		}
	}
	confirmed := map[control.Source]figures{}
	for source := range loads {
		if load := vouched(loads[source], n); load > 0 {
			confirmed[source] = figures{int64(load), int64(vouched(calls[source], n))}
		}
	}
	return confirmed
}

// largestClaim returns zero if the group confirms the whole report.
func largestClaim(node int, report, confirmed map[control.Source]figures) (claim Claim) {
	for _, source := range slices.SortedFunc(maps.Keys(report), control.Source.Compare) {
		f := report[source]
		if source.Kind != control.SourcePair || f.load <= max(claimFloor, claimRatio*confirmed[source].load) {
			continue
		}
		if rate := rateOf(f.load, f.calls); rate.Load > claim.Load {
			claim = Claim{node, source.Group, Pair{source.Keyspace, source.Client, rate}}
		}
	}
	return claim
}

// total returns the sum over the known groups.
func (all Sources) total(source control.Source) Rate {
	if len(all.groups) == 0 {
		return UnknownRate
	}
	f := all.totals[source]
	return rateOf(f.load, f.calls)
}

// Keyspace returns the load of one keyspace, which may be a shard.
func (all Sources) Keyspace(name string) Rate {
	if all.view == nil || all.groups[all.view.Owner([]byte(name)).ID] == nil {
		return UnknownRate
	}
	return all.total(control.Source{Kind: control.SourceKeyspace, Keyspace: name})
}

// Table returns the load of all keyspaces of the table with a home.
func (all Sources) Table(home string) Rate {
	return all.total(control.Source{Kind: control.SourceTable, Keyspace: home})
}

// Clients returns the load of each client that has any. A confined asker learns only what the others do in its own keyspaces.
func (all Sources) Clients() map[auth.PublicKey]Rate {
	sums := map[auth.PublicKey]figures{}
	for source, f := range all.totals {
		if source.Kind == control.SourcePair {
			sums[source.Client] = sums[source.Client].plus(f)
		}
	}
	for source, f := range all.totals {
		if source.Kind == control.SourceClient {
			sums[source.Client] = f
		}
	}
	rates := map[auth.PublicKey]Rate{}
	for key, f := range sums {
		rates[key] = rateOf(f.load, f.calls)
	}
	return rates
}

// Known reports whether any group has reported its load.
func (all Sources) Known() bool { return len(all.groups) > 0 }

// Group returns the whole load of a group.
func (all Sources) Group(id uint64) Rate {
	confirmed, known := all.groups[id]
	if !known {
		return UnknownRate
	}
	f := confirmed[control.Source{Kind: control.SourceGroup, Group: id}]
	return rateOf(f.load, f.calls)
}

// Pairs returns those of the whole cluster, by descending load.
func (all Sources) Pairs() []Pair { return pairsOf(all.totals) }

// PairsIn returns those of one group, by descending load.
func (all Sources) PairsIn(group uint64) []Pair { return pairsOf(all.groups[group]) }

func pairsOf(sources map[control.Source]figures) (pairs []Pair) {
	for _, source := range slices.SortedFunc(maps.Keys(sources), control.Source.Compare) {
		if f := sources[source]; source.Kind == control.SourcePair {
			pairs = append(pairs, Pair{source.Keyspace, source.Client, rateOf(f.load, f.calls)})
		}
	}
	slices.SortStableFunc(pairs, func(a, b Pair) int { return cmp.Compare(b.Load, a.Load) })
	return pairs
}

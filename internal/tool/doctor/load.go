package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const (
	// busyLoad is the load, in operations per second, from which a group's sources are named. It is far below what
	// a group can serve, so that it includes one scan of 20,000 keys a second.
	busyLoad = 20
	// A busy group has up to maxNamedSources of its sources named, if each has at least namedShare of its load.
	maxNamedSources = 3
	namedShare      = 0.05
)

// Load is what the groups confirm about the sources of their load. It has names of keyspaces and clients, but no stored key.
type Load struct {
	Groups  []GroupLoad  `json:"groups"`  // by descending load
	Largest []LoadSource `json:"largest"` // over all groups
	Unknown []uint64     `json:"unknown_groups,omitempty"`
	Claims  []LoadClaim  `json:"claims,omitempty"`
}

// GroupLoad is the load of one group.
type GroupLoad struct {
	Group uint64 `json:"group"`
	Nodes []int  `json:"nodes"`
	health.Rate
	Largest []LoadSource `json:"largest"` // of those that the examining key may see
}

// LoadSource is a client's load on a keyspace or table. It may also be the sum over several of either.
type LoadSource struct {
	Client string `json:"client"` // as it is named in a sentence
	Target string `json:"target"` // likewise
	health.Rate
}

func (s LoadSource) String() string {
	return fmt.Sprintf("%s on %s (load %.0f/s, calls %.0f/s)", s.Client, s.Target, s.Load, s.Calls)
}

// LoadClaim is a health.Claim in words.
type LoadClaim struct {
	Node int    `json:"node"`
	Text string `json:"text"`
}

func loadOf(s *directory.Snapshot, sources health.Sources) *Load {
	if !sources.Known() {
		return nil
	}
	load := &Load{Largest: largestSources(s, sources.Pairs(), busyLoad), Unknown: sources.Unknown}
	for _, g := range s.LiveGroups() {
		if rate := sources.Group(g.ID); rate != health.UnknownRate {
			load.Groups = append(load.Groups, GroupLoad{g.ID, g.Seats.Nodes, rate, largestSources(s, sources.PairsIn(g.ID), rate.Load*namedShare)})
		}
	}
	slices.SortStableFunc(load.Groups, func(a, b GroupLoad) int { return cmp.Compare(b.Load, a.Load) })
	for _, c := range sources.Claims {
		load.Claims = append(load.Claims, LoadClaim{c.Node, health.DescribeClaim(s, c)})
	}
	return load
}

// largestSources returns the first pairs that have at least some load. Many small pairs may add up to more than
// any of those, as when a fleet shares a table. Such a keyspace, table or client is then a source of its own.
func largestSources(s *directory.Snapshot, pairs []health.Pair, least float64) (list []LoadSource) {
	var small []health.Pair
	for _, p := range pairs {
		if p.Load >= least {
			list = append(list, LoadSource{health.DescribeClient(s, p.Client), health.DescribeKeyspace(p.Keyspace), p.Rate})
		} else {
			small = append(small, p)
		}
	}
	if keyspace, sum := largestSum(small, func(p health.Pair) string { return p.Keyspace }); sum.Load > least {
		list = append(list, LoadSource{"several clients", health.DescribeKeyspace(keyspace), sum})
	}
	if key, sum := largestSum(small, func(p health.Pair) auth.PublicKey { return p.Client }); sum.Load > least {
		list = append(list, LoadSource{health.DescribeClient(s, key), "several keyspaces or tables", sum})
	}
	slices.SortStableFunc(list, func(a, b LoadSource) int { return cmp.Compare(b.Load, a.Load) })
	return list[:min(len(list), maxNamedSources)]
}

func largestSum[K comparable](pairs []health.Pair, keyOf func(health.Pair) K) (key K, largest health.Rate) {
	sums := map[K]health.Rate{}
	for _, p := range pairs {
		k := keyOf(p)
		sums[k] = health.Rate{Load: sums[k].Load + p.Load, Calls: sums[k].Calls + p.Calls}
		if sums[k].Load > largest.Load {
			key, largest = k, sums[k]
		}
	}
	return key, largest
}

// load names the largest sources on each busy group. These are notes, because a cluster is meant to be used.
func (e *examination) load() string {
	if e.Load == nil {
		return notChecked
	}
	fix := e.command("keyspace ls") + "  # shows the load of each keyspace and table, and client ls that of each client"
	named := map[[2]string]bool{} // by client and target
	for _, g := range e.Load.Groups {
		if g.Load < busyLoad {
			break
		}
		var sources []string
		for _, s := range g.Largest {
			sources, named[[2]string{s.Client, s.Target}] = append(sources, s.String()), true
		}
		e.found(Note, fix, "group %d has a load of %.0f/s; its largest sources: %s", g.Group, g.Load,
			cmp.Or(strings.Join(sources, ", "), "none stands out in the keyspaces that this key may read"))
	}
	for _, s := range e.Load.Largest {
		if !named[[2]string{s.Client, s.Target}] {
			e.found(Note, fix, "a large source stands out in no single group: %s", s)
		}
	}
	for _, c := range e.Load.Claims {
		if !e.Status.Lied(c.Node) {
			e.found(Note, onHost(c.Node, "top")+"; either it serves reads that few members see, such as verified reads, or it is faulty", "%s", c.Text)
		}
	}
	summary := fmt.Sprintf("the busiest group has a load of %.0f operations per second", e.Load.Groups[0].Load)
	if len(e.Load.Unknown) > 0 {
		summary += fmt.Sprintf("; that of %d groups is unknown", len(e.Load.Unknown))
	}
	return summary
}

// largestSourceAt returns a clause that names the largest source on the busy groups of some nodes, or "".
func (e *examination) largestSourceAt(nodes ...int) string {
	if e.Load == nil {
		return ""
	}
	var sources []LoadSource
	for _, g := range e.Load.Groups {
		if g.Load >= busyLoad && slices.ContainsFunc(g.Nodes, func(id int) bool { return slices.Contains(nodes, id) }) {
			sources = append(sources, g.Largest...)
		}
	}
	if len(sources) == 0 {
		return ""
	}
	return "; the largest source of load there is " + slices.MaxFunc(sources, func(a, b LoadSource) int { return cmp.Compare(a.Load, b.Load) }).String()
}

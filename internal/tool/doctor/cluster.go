package doctor

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// nodesWhere returns one matching replica of each node that has any, by ascending node ID.
func (e *examination) nodesWhere(match func(health.Replica) bool) []health.Replica {
	byNode := map[int]health.Replica{}
	for _, g := range e.Status.Groups {
		for _, r := range g.Replicas {
			if match(r) && !g.Condemned { // whose replicas have stopped on purpose
				byNode[r.ID] = r
			}
		}
	}
	return slices.SortedFunc(maps.Values(byNode), func(a, b health.Replica) int { return a.ID - b.ID })
}

func (e *examination) reachability() string {
	const start = "tagma start NODE-DIR"
	explained := map[int]bool{}
	for _, n := range e.Status.Nodes {
		if n.Destroyed {
			explained[n.ID] = true
			e.found(Problem, e.command("node replace %d", n.ID)+"  # or remove it", "node %d at %s cannot start, because its key was declared destroyed", n.ID, n.Address)
		}
	}
	for _, r := range e.nodesWhere(func(r health.Replica) bool { return r.LostWAL() && !explained[r.ID] }) {
		explained[r.ID] = true
		e.found(Problem, e.rejoin(r.ID), "node %d at %s runs without its replicas: %s%s", r.ID, r.Address, r.Reason, e.eviction(r.ID))
	}
	for _, r := range e.nodesWhere(func(r health.Replica) bool { return r.Unavailable() && !explained[r.ID] }) {
		if r.Verdict == health.Lying {
			e.found(Problem, e.saveEvidence(r.ID), "node %d at %s, which has lied, does not answer", r.ID, r.Address)
			continue
		}
		if r.Full() {
			e.found(Problem, "tagma doctor --dir OPERATOR-DIR  # an operator's connections come first", "node %d at %s runs, but has no room for this client: %s", r.ID, r.Address, r.Reason)
			continue
		}
		if r.Absent && e.Vitals[r.ID] != nil {
			e.found(Problem, e.command("doctor --timeout 30s")+"  # and see its check of links", "node %d at %s runs, but its replica did not answer in time", r.ID, r.Address)
			continue
		}
		e.found(Problem, onHost(r.ID, start)+"; if it runs, check its log and the firewall", "node %d at %s is %s: %s%s", r.ID, r.Address, r.Verdict, r.Reason, e.eviction(r.ID))
	}
	for _, n := range e.Status.Nodes {
		if len(n.Groups) == 0 && e.Vitals[n.ID] == nil && !n.Destroyed {
			e.found(Problem, onHost(n.ID, start)+"; or: "+e.command("node remove %d", n.ID), "node %d at %s, which holds no replica, does not answer", n.ID, n.Address)
		}
	}
	answering := len(e.Status.Nodes) - len(e.findings)
	for _, l := range e.Status.MissingLinks() {
		e.found(Problem, fmt.Sprintf("journalctl -u tagma-node -g peer  # on the hosts of nodes %d and %d; check the firewall and DNS between them", l[0], l[1]),
			"%v is missing, although both run; it counts as a fault of the groups that they share", l)
	}
	return fmt.Sprintf("%d of %d nodes answer", answering, len(e.Status.Nodes))
}

// saveEvidence returns the fix for a lying node. It leaves out the replacement, which
// discards the evidence and needs a host that the operator has to choose.
func (e *examination) saveEvidence(id int) string {
	return e.command("evidence export incident-node-%d", id) + "  # keep its host isolated, and then replace the node: docs/operating/replace-and-rotate.md"
}

// rejoin returns the fix for a running node that has lost its WAL. A new key needs group 0 and the node's own groups.
func (e *examination) rejoin(id int) string {
	for _, g := range e.Status.Groups {
		if !g.Serving() && (g.Group == 0 || slices.ContainsFunc(g.Replicas, func(r health.Replica) bool { return r.ID == id })) {
			return e.command("recover") + fmt.Sprintf("  # unless other nodes can return and give group %d its quorum", g.Group)
		}
	}
	return e.command("node replace %d", id) + "  # unless it rejoins by itself within a minute"
}

// eviction returns a clause to append to a finding on a node, or "".
func (e *examination) eviction(id int) string {
	for _, n := range e.Status.Nodes {
		if n.ID == id && n.Eviction != nil {
			return "; " + n.Eviction.Describe(e.Time)
		}
	}
	return ""
}

func (e *examination) replicas() string {
	healthy := 0
	var degraded []health.Group
	for _, g := range e.Status.Groups {
		available := slices.DeleteFunc(slices.Clone(g.Replicas), health.Replica.Unavailable)
		switch {
		case g.Condemned:
			e.found(Problem, e.command("recover"), "group %d is condemned, and has not been replaced yet", g.Group)
		case g.Healthy:
			healthy++
		case g.Full():
			e.found(Note, "tagma doctor --dir OPERATOR-DIR", "group %d could not be examined, because its nodes refuse this client", g.Group)
		case len(available) < g.Quorum:
			e.found(Problem, "tagma start NODE-DIR  # for each node that is down; if their data is lost, follow "+e.command("recover"),
				"group %d has no quorum: %d of %d replicas are available and %d are needed", g.Group, len(available), g.N, g.Quorum)
		case !g.Serving() || !slices.ContainsFunc(available, func(r health.Replica) bool { return r.Verdict == health.OK || r.Verdict == health.Slow }):
			e.found(Problem, e.command("status --group %d", g.Group), "group %d is reachable but does not answer operations", g.Group)
		default:
			degraded = append(degraded, g)
		}
	}
	e.damage()
	if len(degraded) > 0 { // a note, because the other findings count the causes
		weakest := slices.MinFunc(degraded, func(a, b health.Group) int { return a.CanLose - b.CanLose })
		e.found(Note, e.command("status"), "%d of %d groups serve with replicas or links that are not ok; group %d can lose %d more", len(degraded), len(e.Status.Groups), weakest.Group, weakest.CanLose)
	}
	for _, r := range e.nodesWhere(func(r health.Replica) bool { return r.Verdict == health.Lying }) {
		e.found(Problem, e.saveEvidence(r.ID), "node %d is lying: %s", r.ID, r.Reason)
	}
	for _, r := range e.nodesWhere(func(r health.Replica) bool {
		return r.Verdict == health.Slow || r.Verdict == health.Repairing && !r.Damaged()
	}) {
		e.found(Note, e.command("status")+"  # to see whether it recovers", "node %d is %s: %s", r.ID, r.Verdict, r.Reason)
	}
	return fmt.Sprintf("%d of %d groups are healthy", healthy, len(e.Status.Groups))
}

func (e *examination) versions() string {
	const restart = "systemctl restart tagma-node"
	active, newest := 0, client.NewestProtocol()
	for _, g := range e.Status.Groups {
		active = max(active, g.Protocol)
	}
	outdated := e.nodesWhere(func(r health.Replica) bool { return r.Supported > 0 && r.Supported < newest })
	for _, r := range outdated {
		e.found(Problem, onHost(r.ID, restart)+", after installing this release", "node %d supports only protocol %d; this release has protocol %d", r.ID, r.Supported, newest)
	}
	if active > 0 && active < newest && len(outdated) == 0 {
		e.found(Problem, e.command("upgrade --yes")+"  # cannot be undone", "the cluster runs protocol %d, and its nodes support protocol %d", active, newest)
	}
	byBuild := map[string][]int{}
	for id, v := range e.eachVitals {
		byBuild[v.Build] = append(byBuild[v.Build], id)
	}
	var builds []string
	for _, build := range slices.Sorted(maps.Keys(byBuild)) {
		builds = append(builds, fmt.Sprintf("%q on nodes %v", build, byBuild[build]))
	}
	if len(builds) > 1 {
		e.found(Problem, restart+"  # on one host at a time, after installing the same release on all", "nodes run different builds: %s", strings.Join(builds, ", "))
	}
	if active == 0 {
		return notChecked
	}
	return fmt.Sprintf("protocol %d is in force", active)
}

func (e *examination) keyAge() string {
	var oldest time.Duration
	for _, r := range e.nodesWhere(func(health.Replica) bool { return true }) {
		since, _ := time.Parse(time.RFC3339, r.KeySince) // written by package health
		age, fix := e.Time.Sub(since), e.command("node replace %d", r.ID)
		if e.Renewal && e.Status.Groups[0].F > 0 {
			fix = onHost(r.ID, "tagma start NODE-DIR --renew 168h")
		}
		if oldest = max(oldest, age); age > e.limits.KeyAge {
			e.found(Problem, fix, "the key of node %d is %.0f days old", r.ID, age.Hours()/24)
		}
	}
	return fmt.Sprintf("the oldest node key is %.0f days old", oldest.Hours()/24)
}

func (e *examination) history() string {
	if e.Vitals.CustomMachine() {
		return "does not apply to a custom state machine"
	}
	if e.NoClientKey {
		e.found(Note, "tagma doctor --dir CLIENT-DIR", "the keys of operators and nodes cannot read revisions")
		return "not checked: it needs a client key"
	}
	var longest int64
	for _, h := range e.Histories {
		retained := h.retained()
		if longest = max(longest, retained); h.Error != "" {
			e.found(Note, e.command("doctor --user root")+"  # if it needs a login", "keyspace %q was not checked: %s", h.Name, h.Error)
		} else if retained > e.limits.Revisions && !h.Automatic {
			e.found(Problem, e.command("compaction %d --keyspace=%s", h.Revision-e.limits.Revisions/10, shell.Word(h.Name))+"  # deletes older revisions",
				"keyspace %q has %d uncompacted revisions", h.Name, retained)
		}
	}
	if !e.AllKeyspaces {
		e.found(Note, e.command("keyspace ls"), "keyspaces may be missing: the check covers the %d largest, and needs protocol 2 and a quorum", maxKeyspaces)
	}
	return fmt.Sprintf("keyspaces checked: %d; most uncompacted revisions: %d", len(e.Histories), longest)
}

func (e *examination) placement() string {
	if g := e.Status.Groups[0]; g.F == 0 {
		severity := Problem
		if e.Demo {
			severity = Note
		}
		e.found(severity, e.command("group resize 4 --wait")+"  # after adding nodes", "a group of %d tolerates no fault", g.N)
	}
	e.spread("zone", " --zone NEW-ZONE", func(n health.Node) string { return n.Zone })
	e.spread("organisation", " --organisation OTHER", func(n health.Node) string { return n.Organisation })
	if !e.Demo {
		e.spread("host", "", func(n health.Node) string {
			host, _, _ := net.SplitHostPort(n.Address) // a malformed address names no host
			return host
		})
	}
	for _, n := range e.Status.Nodes {
		if n.State == directory.Active.String() && len(n.Groups) == 0 && !e.Rebalance {
			e.found(Note, e.command("config set rebalance on"), "node %d holds no data, because rebalancing is off", n.ID)
		}
	}
	return fmt.Sprintf("%d nodes in groups of %d", len(e.Status.Nodes), e.Status.Groups[0].N)
}

// spread reports the fault domains that hold more than f members of a group.
func (e *examination) spread(kind, flag string, domainOf func(health.Node) string) {
	domains, size := map[int]string{}, map[string]int{}
	for _, n := range e.Status.Nodes {
		domains[n.ID] = domainOf(n)
		size[domainOf(n)]++
	}
	exposed, surplus := map[string]int{}, map[string]int{} // by domain: how many groups, and a node to move
	for _, g := range e.Status.Groups {
		members := map[string]int{}
		for _, r := range g.Replicas {
			d := domains[r.ID]
			if members[d]++; d != "" && g.F > 0 && members[d] == g.F+1 {
				exposed[d], surplus[d] = exposed[d]+1, r.ID
			}
		}
	}
	severity := Problem
	if kind == "organisation" && len(size) == 1 { // one company may well run the whole cluster
		severity = Note
	}
	for _, d := range slices.Sorted(maps.Keys(exposed)) {
		e.found(severity, e.command("node replace %d --address HOST:PORT%s", surplus[d], flag), //quoted: each caller gives a literal
			"%s %q is a single point of failure: it has more than f replicas in %d of %d groups", kind, d, exposed[d], len(e.Status.Groups))
	}
}

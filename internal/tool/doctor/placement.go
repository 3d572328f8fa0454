package doctor

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// placement judges where the replicas are, whether or not they work now. Its fixes take no working node away.
func (e *examination) placement() string {
	if g := e.Status.Groups[0]; g.F == 0 {
		severity := Problem
		if e.Demo {
			severity = Note
		}
		e.found(severity, e.command("group resize 4 --wait")+"  # after adding nodes", "a group of %d tolerates no lying replica, and %d that have stopped", g.N, g.N-g.Quorum)
	} else {
		e.spread(health.ByZone, " --zone NEW-ZONE")
		e.spread(health.ByOrganisation, " --organisation OTHER")
		if !e.Demo || e.Status.HasEnoughHosts() {
			e.spread(health.ByHost, "")
		}
		e.aliases()
	}
	var idle []int
	for _, n := range e.Status.Nodes {
		if n.State == directory.Active.String() && len(n.Groups) == 0 && !e.Rebalance {
			idle = append(idle, n.ID)
		}
	}
	if idle != nil {
		e.found(Note, e.command("config set rebalance on"), "rebalancing is off, so no data moves to %s", health.NodeList(idle))
	}
	return fmt.Sprintf("%d nodes in groups of %d", len(e.Status.Nodes), e.Status.Groups[0].N)
}

// spread reports, in one finding, the domains of a kind that have too many members of a group.
func (e *examination) spread(kind health.DomainKind, flag string) {
	domains, groups := e.Status.Faultless().Domains(kind), len(e.Status.Groups)
	add := e.command("node add --address HOST:PORT%s", flag) + "  # and start it; replicas then move there, unless rebalancing is off" //quoted: each caller gives a literal
	stopping, stopped := health.Exposed(domains, func(d health.Domain) []uint64 { return d.Stops })
	breaking, broken := health.Exposed(domains, func(d health.Domain) []uint64 { return d.Breaks })
	severity, fix, cause := Problem, add, ""
	if back := e.missedNodes(kind); back != nil { // the outage is the problem, and has its finding
		severity, fix, cause = Note, e.startNode()+"  # on their hosts; the replicas then spread again", fmt.Sprintf(", while the cluster lacks %s", health.NodeList(back))
	} else if kind.Name == health.ByZone.Name && stopped > 0 {
		fix = e.remedy(e.Status.ZoneRemedy(e.Rebalance))
	} else if kind.Name == health.ByHost.Name && e.Status.HasEnoughHosts() {
		fix = e.spreadOverHosts()
	}
	switch {
	case kind.Adversarial() && broken > 0:
		if len(domains) == 1 && len(domains[0].Nodes) == len(e.Status.Nodes) { // one company may well run the whole cluster
			severity = Note
		}
		e.found(severity, fix, "%s %s is a single point of failure: it has more than f replicas in up to %d of %d groups%s", kind.Name, breaking, broken, groups, cause)
	case stopped > 0:
		e.found(severity, fix, "%s %s is a single point of failure: its outage would stop up to %d of %d groups%s", kind.Name, stopping, stopped, groups, cause)
	case broken > 0:
		e.found(Note, fix, "the cluster survives the outage of any one %[1]s, but not an intruder who owns all of %[1]s %s%s", kind.Name, breaking, cause)
	}
}

// spreadOverHosts is the fix for a cluster that has enough hosts.
func (e *examination) spreadOverHosts() string {
	if !e.Rebalance {
		return e.command("config set rebalance on")
	}
	return e.command("group ls") + "  # shows what the planner does; each host needs a node that is up and has room"
}

func (e *examination) remedy(r health.Remedy) string {
	return e.command("%s", r.Command) + "  # " + r.Step //quoted: Command is
}

// missedNodes returns the evicted nodes of the domains that have no replica left, whose seats have gone to the others.
func (e *examination) missedNodes(kind health.DomainKind) (ids []int) {
	evicted := map[int]bool{}
	for _, n := range e.Status.Nodes {
		evicted[n.ID] = n.State == directory.Evicted.String()
	}
	for _, d := range e.Status.Domains(kind) {
		if !slices.ContainsFunc(d.Nodes, func(id int) bool { return !evicted[id] }) {
			ids = append(ids, d.Nodes...)
		}
	}
	slices.Sort(ids)
	return ids
}

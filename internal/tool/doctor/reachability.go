package doctor

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/tool/health"
)

// reachability gives each node that does not work one explanation, and nodes that share one a single finding.
func (e *examination) reachability() string {
	e.absent = map[int]bool{}
	e.explainLostState()
	e.explainOwnTrouble()
	e.explainDown()
	for _, c := range e.Status.Cuts() {
		e.found(Problem, fmt.Sprintf("journalctl -u 'tagma-node*' -g peer  # on the hosts of %s; check their firewall, routes and DNS", health.NodeList(c.Nodes)),
			"%s, although the nodes run; that counts as a fault of the groups that they share", c.Text)
	}
	expelled := 0 // the check of replicas reports them
	for _, n := range e.Status.Nodes {
		if n.Convicted && len(n.Groups) == 0 {
			expelled++
		}
	}
	return fmt.Sprintf("%d of %d nodes answer", len(e.Status.Nodes)-len(e.absent)-expelled, len(e.Status.Nodes))
}

// take returns the matching replicas of the nodes that have no explanation yet, and the caller gives them one.
func (e *examination) take(match func(health.Replica) bool) ([]health.Replica, []int) {
	taken := e.nodesWhere(func(r health.Replica) bool { return !e.absent[r.ID] && match(r) })
	for _, r := range taken {
		e.absent[r.ID] = true
	}
	return taken, idsOf(taken)
}

// explainLostState covers the only nodes that need a new key.
func (e *examination) explainLostState() {
	for _, n := range e.Status.Nodes {
		if n.Destroyed && !e.Status.Lied(n.ID) {
			e.absent[n.ID] = true
			e.found(Problem, e.command("node replace %d", n.ID)+"  # or remove it", "node %d at %s cannot start, because its key was declared destroyed", n.ID, n.Address)
		}
	}
	lost, _ := e.take(health.Replica.LostWAL)
	for _, r := range lost {
		e.found(Problem, e.rejoin(r.ID), "node %d at %s runs without its replicas: %s%s", r.ID, r.Address, r.Reason, e.eviction(r.ID))
	}
}

// explainOwnTrouble covers the nodes that run, and that only this command could not ask.
func (e *examination) explainOwnTrouble() {
	if found, ids := e.take(health.Replica.Full); ids != nil {
		e.found(Problem, "tagma doctor --dir OPERATOR-DIR  # an operator's connections come first", "there is no room for this client on %s: %s", health.NodeList(ids), found[0].Reason)
	}
	if _, ids := e.take(health.Replica.RefusesKey); ids != nil {
		e.found(Problem, "tagma client ls --dir OTHER-DIR  # to see whether the key was revoked or never added", "this command's key is refused by %s", health.NodeList(ids))
	}
	if _, ids := e.take(func(r health.Replica) bool { return r.CutOff }); ids != nil {
		e.found(Problem, e.command("doctor --via ID")+"  # through a node that answers; check this host's firewall, routes and DNS",
			"this host cannot reach %s, which the other nodes do reach", health.NodeList(ids))
	}
	if _, ids := e.take(func(r health.Replica) bool { return r.Absent && e.Vitals[r.ID] != nil }); ids != nil {
		e.found(Problem, e.command("doctor --timeout 30s")+"  # and see its check of links", "the replicas of %s did not answer in time, although the nodes run", health.NodeList(ids))
	}
}

// explainDown covers the rest: all nodes at once, whole zones, and then single nodes.
func (e *examination) explainDown() {
	down, reasons := map[int]bool{}, map[int]string{}
	hostCutOff := len(e.nodesWhere(health.Replica.Unexamined)) > 0
	for _, n := range e.Status.Nodes {
		if len(n.Groups) == 0 && e.Vitals[n.ID] == nil && !e.absent[n.ID] && !e.Status.Lied(n.ID) && (n.Down || !hostCutOff) {
			e.absent[n.ID], down[n.ID], reasons[n.ID] = true, true, "does not answer, and holds no replica"
		}
	}
	unavailable, _ := e.take(health.Replica.Unavailable)
	for _, r := range unavailable {
		down[r.ID], reasons[r.ID] = r.Absent || r.Verdict == health.Silent, fmt.Sprintf("is %s: %s", r.Verdict, r.Reason)
	}
	startAll := e.startNode() + "  # on each of their hosts; if they run, check the network"
	if nodes := e.Status.Nodes; len(nodes) > 1 && len(e.absent) == len(nodes) && len(reasons) > 1 && len(e.Vitals) == 0 && onlyAbsent(unavailable) {
		e.found(Problem, startAll+" from this host", "none of the %d nodes serves this host; node %d %s", len(nodes), unavailable[0].ID, reasons[unavailable[0].ID])
		return
	}
	for _, z := range e.Status.Domains(health.ByZone) {
		if first := z.Nodes[0]; len(z.Nodes) > 1 && !slices.ContainsFunc(z.Nodes, func(id int) bool { return !down[id] }) {
			e.found(Problem, startAll+" of that zone", "zone %q does not answer (%s); node %d %s%s", z.Name, health.NodeList(z.Nodes), first, reasons[first], e.eviction(first))
			for _, id := range z.Nodes {
				delete(reasons, id)
			}
		}
	}
	for _, n := range e.Status.Nodes {
		fix := onHost(n.ID, e.startNode()) + "; if it runs, check its log and the firewall"
		if n.Drained {
			fix = e.command("node remove %d", n.ID) + "  # it is drained; or start it, if it is to return"
		}
		if reasons[n.ID] != "" {
			e.found(Problem, fix, "node %d at %s %s%s", n.ID, n.Address, reasons[n.ID], e.eviction(n.ID))
		}
	}
}

// onlyAbsent reports whether there are replicas, and none has itself said why it is down.
func onlyAbsent(replicas []health.Replica) bool {
	return len(replicas) > 0 && !slices.ContainsFunc(replicas, func(r health.Replica) bool { return !r.Absent })
}

// rejoin returns the fix for a running node that has lost its WAL. A new key needs group 0 and the node's own groups.
func (e *examination) rejoin(id int) string {
	for _, g := range e.Status.Groups {
		switch needed := g.Group == 0 || slices.ContainsFunc(g.Replicas, func(r health.Replica) bool { return r.ID == id }); {
		case needed && g.Lost():
			return e.command("recover") + fmt.Sprintf("  # unless other nodes can return and give group %d its quorum", g.Group)
		case needed && !g.Serving() && !g.Healthy:
			return e.command("doctor") + fmt.Sprintf("  # on a host that reaches the other members of group %d", g.Group)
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

// cutOff returns the nodes that are blamed for missing links. They lag and their queues fill, which
// is no further finding.
func (e *examination) cutOff() (ids []int) {
	for _, c := range e.Status.Cuts() {
		ids = append(ids, c.Nodes...)
	}
	return ids
}

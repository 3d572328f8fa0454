package doctor

import (
	"fmt"
	"maps"
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// withoutLiars drops what liars say about their hosts, so that no check advises a step on such a host.
func (f Facts) withoutLiars() Facts {
	f.Vitals = maps.Clone(f.Vitals)
	maps.DeleteFunc(f.Vitals, func(id int, _ *health.Vitals) bool { return f.Status.Lied(id) })
	f.Traffic = maps.Clone(f.Traffic)
	maps.DeleteFunc(f.Traffic, func(id int, _ health.Traffic) bool { return f.Status.Lied(id) })
	return f
}

// liars reports each node that has lied once. The other checks leave these nodes out.
func (e *examination) liars() {
	told := map[int]bool{}
	for _, l := range e.Status.Liars {
		switch {
		case l.Standing == health.Convicted:
			e.found(Problem, e.afterConviction(l), "%v", l)
		case !l.Certain():
			e.found(Note, e.command("evidence ls")+"  # and examine the hosts of all these nodes", "%v", l)
			continue
		case l.Seats == 0:
			e.found(Problem, e.saveEvidence(l.Node), "%v; it holds no replica now, but can get new ones until you replace or remove it", l)
		default:
			continue
		}
		told[l.Node] = true
	}
	for _, g := range e.Status.Groups {
		for _, r := range g.Replicas {
			if r.Verdict == health.Lying && !told[r.ID] {
				told[r.ID] = true
				e.found(Problem, e.saveEvidence(r.ID), "node %d is lying: %s%s", r.ID, r.Reason, leaveOff(r.Unavailable()))
			}
		}
	}
	if e.KeepsLiars {
		e.found(Note, e.command("config set %s on", directory.RemoveLiarsName), //quoted: a constant
			"a node that is convicted of lying keeps its replicas until you replace it, because %s is off", directory.RemoveLiarsName)
	}
}

func leaveOff(unavailable bool) string {
	if unavailable {
		return "; it does not answer, so leave it off"
	}
	return ""
}

// afterConviction returns the fix for a convicted node.
func (e *examination) afterConviction(l health.Liar) string {
	const page = ": docs/operating/evidence.md"
	if r, needed := e.Status.Successor(l.Node); needed && l.Removal != directory.RemovalAtLimit.String() {
		return e.remedy(r) + "; keep the old host isolated" + page
	}
	switch l.Removal {
	case directory.RemovalNoSpare.String():
		return e.command("node add --address HOST:PORT") + "  # or replace the node; keep its host isolated" + page
	case directory.RemovalDisabled.String():
		return e.command("config set %s on", directory.RemoveLiarsName) + "  # or replace the node; keep its host isolated" + page //quoted: a constant
	case directory.RemovalAtLimit.String():
		return e.command("evidence ls") + "  # look for a common cause, such as a new build, before you remove more nodes" + page
	}
	return e.command("node remove %d", l.Node) + "  # keep its host isolated; the cluster keeps the proof" + page
}

// saveEvidence returns the fix for a liar without a conviction. It leaves out the replacement, which
// discards the evidence and needs a host that the operator has to choose.
func (e *examination) saveEvidence(id int) string {
	return e.command("evidence export incident-node-%d", id) + "  # keep its host isolated, and then replace the node: docs/operating/evidence.md"
}

// exceptLiars completes a fix that starts or restarts nodes without naming them.
func (e *examination) exceptLiars(fix string) string {
	if !startsNodes(fix) || strings.Contains(fix, "on the host of node") {
		return fix
	}
	for _, n := range e.Status.Nodes {
		if e.Status.Lied(n.ID) {
			fix += fmt.Sprintf("; never on node %d, which has lied", n.ID)
		}
	}
	return fix
}

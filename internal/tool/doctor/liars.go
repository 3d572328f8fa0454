package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/tool/health"
)

// withoutLiars drops what liars say about their hosts, so that no check advises a step on such a host.
func (f Facts) withoutLiars() Facts {
	f.Vitals = maps.Clone(f.Vitals)
	maps.DeleteFunc(f.Vitals, func(id int, _ *health.Vitals) bool { return f.Status.Lied(id) })
	return f
}

// liars reports each node that has lied once. The other checks leave these nodes out.
func (e *examination) liars() {
	told := map[int]bool{}
	for _, l := range e.Status.Liars {
		if !l.Certain() {
			e.found(Note, e.command("evidence ls")+"  # and examine the hosts of all these nodes", "%v", l)
		}
	}
	for _, g := range e.Status.Groups {
		for _, r := range g.Replicas {
			if r.Verdict == health.Lying && !told[r.ID] {
				told[r.ID] = true
				e.found(Problem, e.saveEvidence(r.ID), "node %d is lying: %s%s", r.ID, r.Reason, leaveOff(r.Unavailable()))
			}
		}
	}
	for _, l := range slices.DeleteFunc(slices.Clone(e.Status.Liars), func(l health.Liar) bool { return told[l.Node] || !l.Certain() }) {
		e.found(Problem, e.saveEvidence(l.Node), "%v; it holds no replica now, but can get new ones until you replace or remove it", l)
	}
}

func leaveOff(unavailable bool) string {
	if unavailable {
		return "; it does not answer, so leave it off"
	}
	return ""
}

// saveEvidence returns the fix for a lying node. It leaves out the replacement, which
// discards the evidence and needs a host that the operator has to choose.
func (e *examination) saveEvidence(id int) string {
	return e.command("evidence export incident-node-%d", id) + "  # keep its host isolated, and then replace the node: docs/operating/replace-and-rotate.md"
}

// exceptLiars completes a fix that starts or restarts nodes without naming them.
func (e *examination) exceptLiars(fix string) string {
	if !strings.HasPrefix(fix, "tagma start ") && !strings.HasPrefix(fix, "systemctl restart ") || strings.Contains(fix, "on the host of node") {
		return fix
	}
	for _, n := range e.Status.Nodes {
		if e.Status.Lied(n.ID) {
			fix += fmt.Sprintf("; never on node %d, which has lied", n.ID)
		}
	}
	return fix
}

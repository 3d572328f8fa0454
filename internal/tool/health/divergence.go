package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

// statesDiffer reports whether f+1 replicas, and so a correct one, say that no quorum can sign a slot.
func (g Group) statesDiffer() bool {
	return g.count(func(r Replica) bool { return r.Cause == StatesDiffer }) > g.F
}

// DivergenceCause says why the states of a group may differ. Equal builds do not rule out different
// programs, which may read their logic from a setting.
func (g Group) DivergenceCause() string {
	nodes, builds := map[string][]int{}, []string{}
	for _, r := range g.Replicas {
		if r.Build != "" && nodes[r.Build] == nil {
			builds = append(builds, r.Build)
		}
		nodes[r.Build] = append(nodes[r.Build], r.ID)
	}
	if len(builds) < 2 {
		return "the state machine is probably not deterministic, or the nodes run different programs or settings"
	}
	for i, build := range builds {
		builds[i] = fmt.Sprintf("%q on nodes %v", build, nodes[build])
	}
	return "the nodes run different programs, which probably compute different results: " + strings.Join(builds, ", ")
}

// CompareCommand returns the command that shows where two members of a group in state GroupDiverged differ. It is safe to paste.
func (g Group) CompareCommand() string {
	diverged := slices.DeleteFunc(slices.Clone(g.Replicas), func(r Replica) bool { return r.Verdict != Diverged })
	other := slices.IndexFunc(diverged, func(r Replica) bool { return r.Reason != diverged[0].Reason }) // it names another root
	words := []string{"tagma", "recover", "quorum", "--compare"}
	for _, at := range []int{0, max(other, 1)} {
		words = append(words, "--from", fmt.Sprintf("node-%d", diverged[at%len(diverged)].ID))
	}
	return shell.Line(words...)
}

// DivergenceRemedy is the way on for a group whose states differ. It needs no quorum.
const DivergenceRemedy = "start all its nodes with one deterministic program, after which " + control.RollbackLoses +
	"; or keep the state of one node with `tagma recover quorum --state-of`; see " + control.DivergenceSteps

// adviseOnDivergence returns the next step for a group in which a replica says that states differ, or "".
func adviseOnDivergence(g Group) string {
	if g.State == GroupDiverged {
		return fmt.Sprintf("%s, so the group does not serve; %s; stop its nodes, and with copies of two of their directories run `%s`, which shows the first row that differs; then %s",
			control.StatesDiffer, g.DivergenceCause(), g.CompareCommand(), DivergenceRemedy)
	}
	for _, r := range g.Replicas {
		if r.Verdict == Diverged {
			return fmt.Sprintf("node %d says that states differ; start any node that is down, and if node %[1]d runs another program than the others, restart it with theirs; see %s", r.ID, control.DivergenceSteps)
		}
	}
	return ""
}

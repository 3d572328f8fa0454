package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Outlook says whether a fault can end without an operator's decision. A node that is down may
// be about to start, so that fault can.
type Outlook uint8

// The outlooks, from the best to the worst.
const (
	MayEnd  Outlook = iota
	Stalled         // it needs an operator, unless the nodes are about to act, as when they convict a liar
	Final           // it needs an operator
)

// Pending is what keeps a cluster from being healthy, for `tagma status --wait`.
type Pending struct {
	What    string // has no counters, so it changes only when the situation does
	Advice  string // may be empty
	Outlook Outlook
}

// Pending describes a report that is not healthy.
func (r Report) Pending() Pending {
	p := Pending{What: strings.Join(r.faults(), "; "), Outlook: r.outlook()}
	for _, g := range r.Groups {
		if !g.Healthy && g.Advice != adviceToRetry {
			p.Advice = cmp.Or(p.Advice, g.Advice)
		}
	}
	for _, l := range r.Liars {
		if l.Certain() {
			p.Advice = cmp.Or(p.Advice, l.Advice)
		}
	}
	p.Advice = cmp.Or(p.Advice, r.ZoneAdvice)
	return p
}

func (r Report) faults() (clauses []string) {
	states, verdicts := map[string][]uint64{}, map[string][]int{}
	for _, g := range r.Groups {
		switch {
		case g.Healthy:
			continue
		case g.Condemned:
			states["condemned"] = append(states["condemned"], g.Group)
		case !g.Serving():
			states[g.State] = append(states[g.State], g.Group)
		case len(g.MissingLinks) > 0:
			states["a link is missing"] = append(states["a link is missing"], g.Group)
		}
		for _, x := range g.Faulty() {
			if x.Verdict != Unknown || x.CutOff {
				verdicts[x.Verdict] = append(verdicts[x.Verdict], x.ID)
			}
		}
	}
	for _, state := range slices.Sorted(maps.Keys(states)) {
		groups := states[state]
		clauses = append(clauses, plural(len(groups), fmt.Sprintf("group %d", groups[0]), fmt.Sprintf("%d groups", len(groups)))+": "+state)
	}
	for _, l := range r.Liars {
		if l.Certain() {
			clauses = append(clauses, l.String())
			verdicts[Lying] = slices.DeleteFunc(verdicts[Lying], func(id int) bool { return id == l.Node })
		}
	}
	for _, verdict := range slices.Sorted(maps.Keys(verdicts)) {
		if ids := slices.Compact(slices.Sorted(slices.Values(verdicts[verdict]))); len(ids) > 0 {
			clauses = append(clauses, fmt.Sprintf("%s %s %s", NodeList(ids), plural(len(ids), "is", "are"), verdict))
		}
	}
	if len(clauses) == 0 && !slices.ContainsFunc(r.Groups, func(g Group) bool { return !g.Healthy }) {
		return []string{"the groups need an evicted node to survive the failure of a zone"}
	} else if len(clauses) == 0 {
		return []string{"a group is not healthy"}
	}
	return clauses
}

// outlook is MayEnd as long as a change is under way, because it may be the remedy. It also is while
// a node besides the liars is faulty, so that a rolling restart still waits for each node.
func (r Report) outlook() Outlook {
	stopped := func(g Group) bool {
		awaitsRepair := g.Condemned && r.Settled
		return g.State == GroupDiverged || g.RefusesKey() || awaitsRepair
	}
	if slices.ContainsFunc(r.Groups, stopped) {
		return Stalled
	}
	if !r.Settled || slices.ContainsFunc(r.Groups, Group.hasFaultBesidesLiars) {
		return MayEnd
	}
	outlook := Stalled
	for _, l := range r.Liars {
		switch l.Removal {
		case directory.RemovalRunning.String(), directory.RemovalDue.String(), directory.RemovalQueued.String():
			return MayEnd
		case directory.RemovalDone.String():
			if l.Seats == 0 { // otherwise its other groups may be about to convict it
				outlook = Final
			}
		}
	}
	return outlook
}

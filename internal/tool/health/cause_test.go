package health

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/transport"
)

// reporting returns a replica that says something of itself.
func reporting(id int, state string) Replica {
	r := Replica{ID: id}
	r.Verdict, r.Cause, r.Reason = readState(state)
	return r
}

// unreached returns a replica to which this command has no connection.
func unreached(id int, failure string) Replica {
	return Replica{ID: id, Verdict: Down, Absent: true, Cause: causeOfFailure(failure), Reason: failure}
}

func TestCausesOfReportedStates(t *testing.T) {
	for state, want := range map[string]struct {
		verdict string
		cause   Cause
	}{
		"down: its WAL is corrupt (log); it waits": {Down, WALLost},
		"down: " + transport.Unwelcome.String():    {Down, OtherCause},
		"down: " + control.DiskFull:                {Down, OtherCause},
		"its WAL is corrupt":                       {Repairing, OtherCause},
		control.DiskFull:                           {Slow, DiskFull},
		control.StoreDamaged:                       {Repairing, StoreDamaged},
		control.ItemsLost + "3 of its rows":        {Repairing, ItemsLost},
		control.StatesDiffer + "; its root is a":   {Diverged, StatesDiffer},
		control.Outvoted:                           {Diverged, Outvoted},
	} {
		g := newGroup()
		g.probes[2].Report.State = state
		if r := g.judge().Replicas[2]; r.Verdict != want.verdict || r.Cause != want.cause {
			t.Errorf("%q gives %s for cause %d, want %+v", state, r.Verdict, r.Cause, want)
		}
	}
}

func TestALiarsOwnAccountIsNoCause(t *testing.T) {
	g := newGroup()
	g.probes[2].Report.State = control.StoreDamaged
	r := Report{Groups: []Group{g.judge()}}
	r.markLiars([]Liar{{Node: 2, Standing: Proven}})
	if got := advise(r.Groups[0], surroundings{}); r.Groups[0].Replicas[2].Damaged() || !strings.Contains(got, "isolate node 2") {
		t.Errorf("the advice is: %s", got)
	}
}

func TestAdviceToStartNodesLeavesALiarOff(t *testing.T) {
	ok, down, damaged, differs := Replica{Verdict: OK}, unreached(1, ""), reporting(2, control.StoreDamaged), reporting(2, control.StatesDiffer)
	for advice, g := range map[string]Group{
		"no quorum":                   {State: GroupNoQuorum, Replicas: []Replica{ok, ok, down}},
		"replicas answer this host":   {State: GroupNoQuorum, Unconfirmed: true, Replicas: []Replica{ok, down, down}},
		"are damaged":                 {State: GroupStalled, Replicas: []Replica{ok, damaged, damaged}},
		"so the group does not serve": {State: GroupDiverged, Replicas: []Replica{ok, differs, differs}},
	} {
		g.N, g.F, g.Quorum, g.Replicas = 4, 1, 3, append(g.Replicas, Replica{ID: 3, Verdict: Lying, Absent: true})
		if got := advise(g, surroundings{}); !strings.Contains(got, advice) || !strings.HasSuffix(got, "; leave node 3 off, because it has lied") {
			t.Errorf("%s: %s", advice, got)
		}
	}
}

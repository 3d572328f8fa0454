package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

func TestOnlyAQuorumOfAStoppedGroupReportsALoss(t *testing.T) {
	const busy, lost, lie = control.StoreDamaged, control.ItemsLost + "3 of its rows", control.ItemsLost + "everything"
	for _, c := range []struct {
		state   string
		reasons []string
		advice  string
	}{
		{GroupStalled, []string{busy, busy, busy, busy}, "nodes [0 1 2 3] are damaged"},
		{GroupStalled, []string{lie, lost, busy, busy}, "nodes [0 1 2 3] are damaged"},
		{GroupDegraded, []string{lost, lost, lost, "joining"}, "nodes [0 1 2] are damaged"},
		{GroupStalled, []string{lie, lost, lost, busy}, "has lost 3 of its rows"},
		{GroupStalled, []string{lost, lost, lost, lost}, "`tagma recover quorum --accept-damage --from node-0 --from node-1 --from node-2 --from node-3`"},
	} {
		g := Group{N: 4, F: 1, Quorum: 3, State: c.state}
		for id, reason := range c.reasons {
			g.Replicas = append(g.Replicas, reporting(id, reason))
		}
		if got := advise(g, surroundings{}); !strings.Contains(got, c.advice) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestHideKeysKeepsTheCountOfLostItems(t *testing.T) {
	for _, items := range []string{"3 of its rows", "12 of its tree nodes"} {
		g := Group{N: 4, F: 1, Quorum: 3, State: GroupStalled}
		for id := range 4 {
			g.Replicas = append(g.Replicas, reporting(id, control.ItemsLost+items+`, from key "secret" of keyspace shop`))
		}
		g.Advice = advise(g, surroundings{})
		r := Report{Groups: []Group{g}}
		r.HideKeys()
		if g = r.Groups[0]; strings.Contains(fmt.Sprint(r), "secret") || g.Loss() != items || !strings.Contains(g.Advice, "has lost "+items+": ") {
			t.Errorf("the report is %+v", r)
		}
	}
}

// The repair of the others may never end without that node.
func TestStoppedRepairAsksForTheNodeThatIsDown(t *testing.T) {
	g := Group{N: 4, F: 1, Quorum: 3, State: GroupStalled}
	for id := range 3 {
		g.Replicas = append(g.Replicas, reporting(id, control.StoreDamaged))
	}
	g.Replicas = append(g.Replicas, Replica{ID: 3, Verdict: Down})
	got := advise(g, surroundings{})
	for _, want := range []string{"nodes [0 1 2] are damaged", "nodes [3], which are unavailable", "start those", "`tagma recover quorum --from node-0 --from node-1 --from node-2 --from node-3`"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in: %s", want, got)
		}
	}
}

func TestFullDiskIsNotWaitedOut(t *testing.T) {
	g := Group{N: 4, F: 1, Quorum: 3, State: GroupDegraded,
		Replicas: []Replica{{Verdict: OK}, {ID: 1, Verdict: OK}, {ID: 2, Verdict: OK}, reporting(7, control.DiskFull)}}
	if got := advise(g, surroundings{}); !strings.Contains(got, "free some disk space on node 7") {
		t.Error(got)
	}
}

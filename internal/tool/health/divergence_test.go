package health

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

func TestOnlyMoreThanFReplicasShowThatStatesDiffer(t *testing.T) {
	const a, b = control.StatesDiffer + "; its root is a", control.StatesDiffer + "; its root is b"
	for _, c := range []struct {
		reasons, builds [4]string
		state, advice   string
	}{
		{[4]string{a}, [4]string{}, GroupDegraded, "node 0 says that states differ"},
		{[4]string{a, control.Outvoted}, [4]string{}, GroupDegraded, "node 0 says that states differ"},
		{[4]string{"", a, "", a}, [4]string{"v1", "v1", "", "v1"}, GroupDiverged, "probably not deterministic"},
		{[4]string{a, a, b, b}, [4]string{}, GroupDiverged, "--compare --from node-0 --from node-2`"},
		{[4]string{a, a, b, b}, [4]string{"v1", "v1", "v2", "v2"}, GroupDiverged, `"v1" on nodes [0 1], "v2" on nodes [2 3]`},
	} {
		g := Group{N: 4, F: 1, Quorum: 3}
		for id, reason := range c.reasons {
			r := Replica{ID: id, Verdict: OK, Build: c.builds[id]}
			if reason != "" {
				r.Verdict, r.Cause, r.Reason = readState(reason)
			}
			g.Replicas = append(g.Replicas, r)
		}
		g.State = stateOf(g, true)
		if got := advise(g, surroundings{}); g.State != c.state || !strings.Contains(got, c.advice) {
			t.Errorf("%+v: the group is %s: %s", c, g.State, got)
		}
	}
}

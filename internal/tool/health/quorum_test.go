package health

import "testing"

func TestReplaceCountsOnlyHealthyNodes(t *testing.T) {
	for verdict, counts := range map[string]bool{OK: true, Slow: true, Lying: false, Silent: false, Repairing: false} {
		g := Group{Quorum: 3, Replicas: []Replica{{Verdict: OK}, {ID: 1, Verdict: OK}, {ID: 2, Verdict: OK}, {ID: 3, Verdict: verdict}}}
		if other, itself := g.checkQuorumWithout(0, 8), g.checkQuorumWithout(3, 8); (other == nil) != counts || itself != nil {
			t.Errorf("node 3 is %s: replacing node 0: %v; node 3: %v", verdict, other, itself)
		}
	}
}

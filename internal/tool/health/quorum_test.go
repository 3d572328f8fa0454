package health

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestReplaceCountsOnlyHealthyNodes(t *testing.T) {
	for verdict, counts := range map[string]bool{OK: true, Slow: true, Lying: false, Silent: false, Repairing: false} {
		g := Group{Quorum: 3, Replicas: []Replica{{Verdict: OK}, {ID: 1, Verdict: OK}, {ID: 2, Verdict: OK}, {ID: 3, Verdict: verdict}}}
		if other, itself := g.checkQuorumWithout(0, 8), g.checkQuorumWithout(3, 8); (other == nil) != counts || itself != nil {
			t.Errorf("node 3 is %s: replacing node 0: %v; node 3: %v", verdict, other, itself)
		}
	}
}

func TestQuorumCheckSkipsOnlyEmptyGroupsThatHaveNotStarted(t *testing.T) {
	all := []*directory.Group{{ID: 0}, {ID: 1}, {ID: 2, Ranges: directory.Everything()}, {ID: 3}, {ID: 4}}
	all[3].Status.Number, all[4].Orders.Move.Number = 1, 1
	var checked []uint64
	for _, g := range groupsAtRisk(all, nil) {
		checked = append(checked, g.ID)
	}
	if !slices.Equal(checked, []uint64{0, 2, 3, 4}) {
		t.Errorf("checked groups %v", checked)
	}
}

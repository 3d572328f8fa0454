package health

import (
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestMoveEstimate(t *testing.T) {
	for copied, want := range map[int64]string{
		0:         "0 B of 200.0 MiB",
		50 << 20:  "50.0 MiB of 200.0 MiB, about 1m30s left",
		210 << 20: "210.0 MiB of 210.0 MiB",
	} {
		m := Move{Move: 7, Source: 1, Target: 2, Stage: "copying", CopiedBytes: copied, SecondsLeft: -1}
		if m.estimate(200<<20, 30*time.Second); m.String() != "move 7 from group 1 to group 2: copying, "+want {
			t.Errorf("%s; want %s", m, want)
		}
	}
}

func TestDrainNeedsHealthyNodesToRemain(t *testing.T) {
	after := &directory.Snapshot{Head: &directory.Head{GroupSize: 4}, Nodes: []*directory.Node{{State: directory.Draining}, {ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}}
	groups := []Group{{Replicas: []Replica{{Verdict: OK}, {ID: 1, Verdict: OK}, {ID: 2, Verdict: OK}, {ID: 3, Verdict: Down}}}}
	if err := checkRemaining(after, groups, 0); err != nil {
		t.Errorf("with a running spare: %v", err)
	}
	if after.Nodes[4].DownSince = 1; checkRemaining(after, groups, 0) == nil {
		t.Error("two healthy nodes count as a quorum")
	}
}

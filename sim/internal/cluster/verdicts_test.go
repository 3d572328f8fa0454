package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestConvictedLearnersSeatIsExemptForOnePlan(t *testing.T) {
	const learner, plansAtSeating = 3, 7
	for _, c := range []struct {
		name   string
		plans  uint64
		want   []int
		exempt bool
	}{
		{"before the next plan", plansAtSeating, nil, true},
		{"while that plan takes the seat", plansAtSeating + 1, []int{0, 1, 2, 4}, true},
		{"after a plan for another seat", plansAtSeating + 1, []int{0, 1, 4, learner}, false},
		{"after a plan for another group", plansAtSeating + 1, nil, false},
	} {
		x := &guilt{joining: map[uint64]uint64{0: plansAtSeating}}
		g := &directory.Group{Seats: directory.Seats{Nodes: []int{0, 1, 2, learner}}, Want: c.want}
		s := &directory.Snapshot{Head: &directory.Head{Plans: c.plans}, Groups: []*directory.Group{g}}
		(&truth{dir: s, verdicts: verdicts{guilty: map[int]*guilt{learner: x}}}).trackJoiners(s, g)
		if _, exempt := x.joining[0]; exempt != c.exempt {
			t.Errorf("%s, the seat is exempt: %t", c.name, exempt)
		}
	}
}

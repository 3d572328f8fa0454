package cluster

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestLostGroupAtEveryStep(t *testing.T) {
	testenv.FullTier(t)
	for seed := range testenv.Runs(uint64(3 * len(lossSteps))) {
		run(t, "recovery", seed, nil)
	}
}

// The seeds lose the source of a move, its target and both, at each of its steps.
func TestNodesRebuildLostGroups(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	reached := map[string]int{}
	for seed := range number(t, "CLUSTER_RUNS", fmt.Sprint(3*len(lossSteps))) {
		for what, count := range run(t, "rebuilt-groups", seed, nil).Coverage {
			reached[what] += count
		}
	}
	for _, what := range append([]string{"crashes during a recovery", "forged states", "forged attestations"}, rebuildSteps[1:]...) {
		if reached[what] == 0 {
			t.Errorf("no run has reached %q", what)
		}
	}
}

func TestClusterIsRebuiltAtEveryStepOfAMove(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for seed := range number(t, "CLUSTER_RUNS", fmt.Sprint(2*len(lossSteps))) {
		run(t, "rebuilt-cluster", seed, nil)
	}
}

func TestNodesRebuildAGroupAtEveryStepOfASplit(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for seed := range number(t, "CLUSTER_RUNS", fmt.Sprint(len(lostSplitSteps))) {
		run(t, "rebuilt-split", seed, nil)
	}
}

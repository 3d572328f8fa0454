package cluster

import "testing"

func TestLostGroupAtEveryStep(t *testing.T) {
	for seed := range 3 * len(lossSteps) {
		run(t, "lost-group", uint64(seed), nil)
	}
}

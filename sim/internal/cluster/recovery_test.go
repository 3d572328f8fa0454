package cluster

import "testing"

func TestLostGroupAtEveryStep(t *testing.T) {
	for seed := range 3 * len(lossSteps) {
		run(t, "recovery", uint64(seed), nil)
	}
}

package pbft

import "testing"

func TestReplayNeedsTheClaimsOfTwoReplicas(t *testing.T) {
	for claimants := 1; claimants <= 2; claimants++ {
		r := laggard(t, 10, func(_ Ticks, r *Replica, say func(int, Seq, int)) {
			for from := range claimants {
				say(from, r.exec.ordered, 1)
			}
		})
		if replayed := r.exec.ordered > 0; replayed != (claimants == 2) {
			t.Errorf("I1: on the word of %d replicas, %d slots were executed", claimants, r.exec.ordered)
		}
	}
}

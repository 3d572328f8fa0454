package pbft

import "testing"

// The primary runs twice, and proposes another request to each side of a partition.
func TestOnlyOneSideOfAPartitionCommits(t *testing.T) {
	for n := 4; n <= 7; n++ {
		commits := 0
		for border := 1; border <= n; border++ {
			var sides [2]*group
			for side := range sides {
				g := newGroup(t, nil, 1000)
				g.w, g.all = newUnverifiedWorld(n), make([]*Replica, n)
				for id := range g.all {
					if id == 0 || id < border == (side == 0) {
						g.all[id] = g.w.replica(id, nil)
					}
				}
				g.run(1)
				g.ask(uint64(side + 1))
				g.run(5)
				sides[side], commits = g, commits+g.done[0]
			}
			if sides[0].done[1] > 0 && sides[1].done[n-1] > 0 {
				t.Errorf("I1: of %d replicas, 1 and %d executed different requests in slot 1", n, n-1)
			}
		}
		if commits == 0 {
			t.Errorf("no side of %d replicas ever committed", n)
		}
	}
}

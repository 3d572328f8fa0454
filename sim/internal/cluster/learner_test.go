package cluster

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// stallingLearner drains a member of group 0, and makes its replacement a liar that never
// gets ready. It returns that node.
func (w *world) stallingLearner(nodes int) int {
	w.found(setup{nodes: nodes, groups: [][]int{firstFour}, keyspaces: 1, settings: []string{"probe-interval", "2s", "evict-after", "40s"}})
	w.user(w.truth.spaces[0]).do(increment)
	w.nodes[4].liar = &liar{n: w.nodes[4], behaviour: neverReady}
	w.command(&directory.SetNodeState{Nodes: []int{3}, State: directory.Draining})
	w.sleep(35 * second)
	learner, waiting := w.truth.dir.Groups[0].Learner()
	w.require(waiting && learner == 4 && w.truth.dir.Nodes[4].DownSince == 0, "the group did not wait for node 4 until the deadline")
	return learner
}

func TestLyingLearnerIsReplaced(t *testing.T) {
	runScript(t, func(w *world) {
		liar := w.stallingLearner(6)
		w.within(10*second, "the drain", func() bool { return w.truth.settled })
		seats := w.truth.dir.Groups[0].Seats.Nodes
		w.require(slices.Equal(seats, []int{0, 1, 2, 5}) && len(w.truth.dir.Nodes[liar].Groups) == 0, "the group is on nodes %v", seats)
	})
}

// A correct learner may just be slow, so its copy is not thrown away for nothing.
func TestOnlyCandidateKeepsLearning(t *testing.T) {
	runScript(t, func(w *world) {
		w.stallingLearner(5)
		w.sleep(70 * second)
		g, failures := w.truth.dir.Groups[0], w.truth.dir.Retry(directory.GroupStep, 0).Failures
		w.require(g.Orders.Step.Number == 1 && g.Orders.Step.Pending() && failures == 1, "step %d after %d missed deadlines", g.Orders.Step.Number, failures)
		w.addNodes(1)
		w.within(40*second, "the drain", func() bool { return w.truth.settled })
		w.require(slices.Contains(w.truth.dir.Groups[0].Seats.Nodes, 5), "the new node did not take over")
	})
}

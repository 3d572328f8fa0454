package cluster

import "testing"

// The primary gives up its view as it stops, so nobody has to wait for the timeout of 500 ms.
func TestCleanStopOfAPrimaryCostsNoTimeout(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1})
		c, primary := w.user(w.truth.spaces[0]), w.nodes[0]
		c.do(increment)
		w.sleep(second)
		primary.held = true
		primary.stop()
		c.begin(increment)
		w.within(second/4, "a write in the next view", c.idle)
	})
}

package cluster

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// restartAndAwaitLinks restarts some nodes together, and requires which of them then stay unready.
func (w *world) restartAndAwaitLinks(ids []int, want ...int) {
	for _, id := range ids {
		n := w.nodes[id]
		n.stop()
		n.start()
		n.post(func() { n.core.AwaitLinks() })
	}
	w.sleep(10 * second)
	w.requireUnready(want...)
}

func (w *world) requireUnready(want ...int) {
	var got []int
	for _, n := range w.running() {
		if len(n.core.AwaitedLinks()) > 0 {
			got = append(got, n.id)
		}
	}
	w.require(slices.Equal(got, want), "readiness: nodes %v wait for links, want %v", got, want)
}

// Whichever link is cut, writes go on, and exactly its ends are unready after a restart.
func TestCutLinkKeepsItsEndsUnready(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1})
		user := w.user(w.truth.spaces[0])
		user.do(increment)
		for _, from := range w.nodes {
			for _, to := range w.nodes {
				if from == to {
					continue
				}
				w.faults.cut = cutLink{from, to, from.id < to.id}
				user.do(increment)
				w.restartAndAwaitLinks(firstFour, min(from.id, to.id), max(from.id, to.id))
				user.do(increment)
				w.faults.cut = cutLink{}
				w.sleep(2 * second)
				w.requireUnready()
			}
		}
	})
}

// Node 3 chooses whom it answers. Those nodes become ready at once, and all do if it answers none. The rest wait for a minute.
func TestOneNodeCannotKeepAllUnready(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1})
		w.user(w.truth.spaces[0]).do(increment)
		for answered, want := range [][]int{nil, {1, 2}, {2}, nil} {
			w.net.drop = func(from, to *node, _ *wire.Frame) bool { return from == w.nodes[3] && to != nil && to.id >= answered }
			w.restartAndAwaitLinks(firstFour[:3], want...)
			w.sleep(51 * second)
			w.requireUnready()
		}
	})
}

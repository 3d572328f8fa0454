package cluster

import (
	"maps"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/sim/internal/unscripted"
)

// requireDeeds runs a script until saboteurs have dropped, delayed and changed what their own nodes
// say in some kinds, and have forged some kinds.
func requireDeeds(t *testing.T, script func(*world), own, forged []unscripted.Kind) {
	missing := map[string]bool{}
	for _, kind := range forged {
		missing[deed(forges, kind)] = true
	}
	for _, kind := range own {
		for _, action := range []unscripted.Action{unscripted.Drops, unscripted.Delays, unscripted.Changes} {
			missing[deed(action, kind)] = true
		}
	}
	for seed := uint64(1); len(missing) > 0; seed++ {
		if seed > 200 {
			t.Fatalf("no run covered %q", slices.Sorted(maps.Keys(missing)))
		}
		r := play(script, seed, nil)
		if r.Violation != "" {
			t.Fatalf("seed %d violates %s", seed, r.Violation)
		}
		maps.DeleteFunc(missing, func(what string, _ bool) bool { return r.Coverage[what] > 0 })
	}
}

// Every kind in the product's tables reaches a correct node from a liar, even if only tools send it.
func TestLiarsTouchEveryKind(t *testing.T) {
	testenv.Slow(t)
	own := []unscripted.Kind{"prepare", "reply", "*control.GetVitals", "*control.Clock", "link probe", "answer to a link probe"}
	requireDeeds(t, selectiveLies, own, unscripted.Kinds())
}

func TestLiarsTouchTransfersAndSubscriptions(t *testing.T) {
	testenv.FullTier(t)
	requireDeeds(t, func(w *world) {
		w.found(setup{nodes: 5, groups: [][]int{firstFour}, keyspaces: 1, clients: 8, delegates: 3})
		w.sabotage(w.nodes[w.random.IntN(3)], newDice(w.seed, saboteurStream), second)
		k := w.truth.spaces[0]
		w.startWatching(k).addWatcher(k, w.randomRanges(watchedKeys)...)
		writer := w.newScribe(k)
		writer.run(writer.next, 16, 100)
		w.command(&directory.SetNodeState{Nodes: []int{3}, State: directory.Draining})
		w.settle()
		w.truth.watching.audit()
	}, []unscripted.Kind{"state blob", "subscription update"}, nil)
}

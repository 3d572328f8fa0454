package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// churn gives random commands without waiting for earlier ones, under frequent faults.
// Many are refused, or undo what is under way.
func churn(w *world) {
	w.found(setup{nodes: 6, groups: [][]int{firstFour, w.random.Perm(6)[:4], w.random.Perm(6)[:4]}, keyspaces: 3, skew: pick[millis](w, 0, 400),
		settings: []string{"probe-interval", pick(w, "200ms", "10s"), "evict-after", "1s", "move-page-bytes", "4KiB", "balance-tolerance", "50"}})
	sizes, faulty, wipeAt := []int{4, 5}, w.nodes[w.random.IntN(6)], -1
	switch fault := w.random.IntN(3); {
	case fault == 0 || w.unscripted:
		w.corrupt(faulty.id)
	case fault == 1:
		wipeAt = w.random.IntN(8)
	default:
		sizes = []int{1, 2, 3, 4, 5}
	}
	w.startFaults(slices.Concat(governanceSteps, moveSteps))
	for _, k := range w.truth.spaces {
		w.user(k).run(mixed, 10, 500)
	}
	w.user(w.truth.spaces[0]).watch()
	for i := range 8 {
		if i == wipeAt && faulty.nextKey == nil && w.truth.dir.Nodes[faulty.id].State == directory.Active {
			w.wipe(faulty.id)
		}
		if w.sleep(w.between(0, 300)); w.oneIn(2) {
			w.randomFault()
		}
		w.randomChange(sizes)
	}
	w.settle()
}

func (w *world) randomChange(sizes []int) {
	n, k, g := pick(w, w.nodes...), pick(w, w.truth.spaces...), pick(w, w.truth.dir.LiveGroups()...)
	var c directory.Command
	switch w.random.IntN(10) {
	case 0:
		w.addNodes(1)
	case 1, 2:
		if n.liar == nil && n.nextKey == nil && sizes[0] >= 4 {
			n.nextKey = w.newKey()
			n.askForRotation()
		}
	case 3:
		c = &directory.Resize{Size: pick(w, sizes...)}
	case 4, 5:
		c = &directory.SetNodeState{Nodes: []int{n.id}, State: pick(w, directory.Active, directory.Draining, directory.Leaving)}
	case 6:
		w.act(&directory.SetMembers{Group: g.ID, Nodes: w.random.Perm(6)[:len(g.Seats.Nodes)]})
	case 7:
		c = pick[directory.Command](w, &directory.RunTask{Kind: directory.ResetAccess, Keyspace: k.name},
			&directory.Configure{Name: "move-page-bytes", Value: "700"}, &directory.Configure{Name: "rebalance", Value: "on"})
	default:
		c = &directory.MoveKeyspace{Keyspace: k.name, Target: g.ID}
	}
	if c != nil {
		w.submit(w.propose(c))
	}
}

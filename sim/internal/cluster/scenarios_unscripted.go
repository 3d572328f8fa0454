package cluster

import "github.com/tagma-db/tagma/internal/cluster/directory"

// onlyLies has an unscripted liar in both groups and no other fault, so every correct primary must
// keep its view. A bank runs while a keyspace moves and a seat changes hands.
func onlyLies(w *world) {
	s := overlapping()
	s.keyspaces = bankKeyspaces
	w.found(s)
	w.improvise(w.nodes[pick(w, 2, 3)])
	b := w.newBank(nil)
	for _, x := range []*teller{b.tellers[0], b.newTeller()} {
		x.run(8, 400, x.step)
	}
	k := b.accounts[0].home
	w.move(k, 1-k.owner.id)
	w.settle()
	w.command(&directory.SetNodeState{Nodes: []int{4}, State: directory.Draining})
	w.await("the bank's clients", b.idle)
	b.audit()
}

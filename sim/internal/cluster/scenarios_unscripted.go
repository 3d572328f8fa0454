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

// readyBound is how long a node may wait for its links [I9].
const readyBound = 61 * second

// selectiveLies has a saboteur whose habits may last for ever. All nodes restart four times with other
// clocks, and wait for their links. Then hosts pause, and a node that was down catches up.
// The members must agree on the time after each of these faults, and writes must go on.
func selectiveLies(w *world) {
	w.wrongClocks = true
	w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1})
	order, c := w.random.Perm(4), w.user(w.truth.spaces[0])
	w.sabotage(w.nodes[order[0]], newDice(w.seed, saboteurStream), 0)
	for range 4 {
		w.restartWithClocks(func(*node) millis { return w.between(-maxClockError, maxClockError) })
		for _, n := range w.nodes {
			n.post(func() { n.core.AwaitLinks() })
		}
		w.outlastClockFault(c, 0)
	}
	w.sleep(readyBound - clockBound)
	for _, id := range order[1:] {
		w.require(len(w.nodes[id].core.AwaitedLinks()) == 0, "I9: node %d still waits for its links", id)
	}
	c.watch()
	pause := w.between(second, 30*second)
	for _, id := range order[1:][:pick(w, 1, 1, 2)] {
		w.nodes[id].suspend(pause)
	}
	w.outlastClockFault(c, pause)
	w.hold(order[3])
	c.run(increment, 20, 50)
	w.sleep(2 * second)
	w.release()
	w.outlastClockFault(c, 0)
}

// outlastClockFault requires that the members agree on the time in clockBound, and that writes go on.
// A batch from before then may have a wrong time, which costs a view change. So the fault lasts until
// the first write, and a correct primary must keep its view during those that follow.
func (w *world) outlastClockFault(c *client, pause millis) {
	setCalm := func(from millis) {
		for _, n := range w.nodes {
			n.calmFrom = from
		}
	}
	setCalm(w.now + pause + clockBound + livenessLimit)
	w.sleep(pause + clockBound)
	w.requireAgreedClocks()
	c.do(increment)
	setCalm(w.now + aftermath)
	w.sleep(aftermath + tick)
	c.do(increment)
	c.do(mixed, readAll)
}

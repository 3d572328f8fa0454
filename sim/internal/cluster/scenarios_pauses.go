package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

// clockTrial is one group of four or seven, in which up to f members lie about the time.
type clockTrial struct {
	w              *world
	size           quorum.Size
	liars, correct []*node
	polls          map[[2]*node]*pollHabit // of the liars without a saboteur, towards each member
	cut            [2]*node                // a link that loses everything in this direction
	times          *batchTimes             // nil: they may be wrong
	writer, other  *client
}

// pollHabit says which of eight polls in a row a liar answers.
type pollHabit struct{ answers, asked uint8 }

// clockFaults first pauses hosts and makes their clocks jump, while f+1 correct ones run with the right time.
// No batch may then have a wrong time. Later all clocks are wrong, and links are cut. After each fault,
// the members must agree on the time, and writes must go on.
func clockFaults(w *world) {
	t := newClockTrial(w)
	for range 2 {
		t.disturbSome()
	}
	w.require(w.Coverage["batches with a checked time"] > 0, "time: no batch was checked")
	t.times = nil
	for range 2 {
		t.disturbAll()
	}
}

func newClockTrial(w *world) *clockTrial {
	t := &clockTrial{w: w, size: pick[quorum.Size](w, 4, 4, 7), polls: map[[2]*node]*pollHabit{}, times: newBatchTimes(w)}
	order := w.random.Perm(int(t.size))
	w.wrongClocks = true
	w.found(setup{nodes: len(order), groups: [][]int{slices.Sorted(slices.Values(order))}, keyspaces: 1})
	w.net.drop = t.drops
	t.writer, t.other = w.user(w.truth.spaces[0]), w.user(w.truth.spaces[0])
	t.writer.do(increment)
	liars := pick(w, t.size.F(), t.size.F(), t.size.F(), t.size.F()-1)
	for i, id := range order {
		if n := w.nodes[id]; i >= liars {
			t.correct = append(t.correct, n)
		} else {
			t.corrupt(n)
		}
	}
	return t
}

// corrupt makes a node a selective liar, or one that casts no votes and answers some polls with its host's clock.
func (t *clockTrial) corrupt(n *node) {
	w := t.w
	if t.liars = append(t.liars, n); w.oneIn(3) {
		w.sabotage(n, newDice(w.seed, saboteurStream+uint64(n.id)), 0)
		return
	}
	n.liar = &liar{n, ownClock}
	for _, to := range w.nodes {
		t.polls[[2]*node{n, to}] = &pollHabit{answers: pick(w, 0xff, 0xff, 0x55, 0x33, 0, uint8(w.random.Uint32()))}
	}
}

// drops is the network's filter.
func (t *clockTrial) drops(from, to *node, f *wire.Frame) bool {
	if t.times != nil {
		t.times.observe(from, f)
		t.checkSparedMembers()
	}
	link := [2]*node{from, to}
	habit := t.polls[link]
	switch {
	case habit == nil:
		return from != nil && link == t.cut
	case carries(f, &control.Clock{}):
		habit.asked++
		return habit.answers>>(habit.asked%8)&1 == 0
	}
	return f.Kind != control.Kind
}

// checkSparedMembers requires that the f+1 members whose hosts run with the right time keep it.
func (t *clockTrial) checkSparedMembers() {
	for _, n := range t.correct[:min(t.size.Weak(), len(t.correct))] { // none while the cluster is founded
		if r := n.core.Replica(0); r != nil {
			t.w.require(r.Correction() == 0, "time: node %d corrects its host's right clock by %d ms", n.id, r.Correction())
		}
	}
}

// disturbSome spares f+1 correct hosts. The others pause or jump, and the liars side with them.
func (t *clockTrial) disturbSome() {
	w := t.w
	span := w.between(second, maxClockError)
	lead := pick(w, -span, -span, span)
	t.setLiars(lead)
	pause := millis(0)
	for _, n := range t.correct[t.size.Weak():] {
		switch w.random.IntN(4) {
		case 0, 1:
			n.suspend(span)
			pause = span
		case 2:
			shiftClocks([]*node{n}, lead-n.offset)
		}
	}
	if w.oneIn(2) { // otherwise no rejected batch tells anybody of the fault
		t.other.run(increment, 6, span/2)
	}
	w.outlastClockFault(t.writer, pause)
	w.await("the writes of the pause", t.other.idle)
	t.other.load++
}

// disturbAll restarts all nodes with wrong clocks, of which some drift, and may cut a link meanwhile.
func (t *clockTrial) disturbAll() {
	w := t.w
	times := []millis{w.between(-maxClockError, 0), w.between(0, maxClockError), w.between(-maxClockError, maxClockError)}
	w.restartWithClocks(func(*node) millis { return pick(w, times...) })
	span := w.between(0, 12*second)
	t.cut = [2]*node{pick(w, t.correct...), pick(w, t.correct...)}
	drifts := w.oneIn(2)
	for _, n := range t.correct {
		if drifts && w.oneIn(2) {
			n.drift(w.between(-25, 25), w.now+span)
		}
	}
	w.sleep(span)
	if t.cut = [2]*node{}; drifts { // an idle group sends nothing, so only a batch can reveal a drift
		t.other.begin(increment)
	}
	w.outlastClockFault(t.writer, 0)
	w.await("the write that reveals the drift", t.other.idle)
}

// setLiars restarts the liars with another clock.
func (t *clockTrial) setLiars(offset millis) {
	for _, n := range t.liars {
		t.w.hold(n.id)
		n.offset, n.corrections = offset, nil
	}
	t.w.release()
}

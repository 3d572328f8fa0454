package cluster

import (
	"slices"
)

// faults injects crashes, partitions and slow disks. Each ends by itself.
type faults struct {
	active   bool
	aim      string // the step at which this run is sure to crash
	crashes  int    // that are left for other steps
	isolated []*node
}

// startFaults aims at one of the steps, chosen by the seed.
func (w *world) startFaults(steps []string) {
	w.faults = faults{active: true, aim: w.aimOf(steps), crashes: w.random.IntN(3)}
	w.net.lossRate = pick(w, 0, 1000, 100)
	for range w.random.IntN(3) {
		w.after(w.between(0, 3*second), w.randomFault)
	}
}

func (w *world) aimOf(steps []string) string { return steps[w.seed%uint64(len(steps))] }

func (f *faults) separated(a, b *node) bool {
	return a != nil && b != nil && slices.Contains(f.isolated, a) != slices.Contains(f.isolated, b)
}

func (f *faults) diskDelay(w *world) millis {
	if f.active && w.oneIn(200) {
		return w.between(10, 200)
	}
	return w.between(1, 3)
}

func (w *world) randomFault() {
	if !w.faults.active {
		return
	}
	n, length := pick(w, w.nodes...), w.between(50, 2*second)
	switch w.random.IntN(5) {
	case 0:
		n.stop()
	case 1:
		n.crash()
	case 2:
		w.Coverage["full disks"]++
		n.setFull(true)
		w.after(length, func() { n.setFull(false) })
	default:
		w.Coverage["partitions"]++
		w.faults.isolated = []*node{n, pick(w, n, pick(w, w.nodes...))}
		w.logf("nodes %d and %d are cut off for %d ms", n.id, w.faults.isolated[1].id, length)
		w.after(length, func() { w.faults.isolated = nil })
	}
	w.after(length, n.start)
}

func (n *node) setFull(full bool) {
	n.full = full
	n.post(func() {})
}

// reach is called during the round in which a node takes a step of a change in a group.
// It may cut the power of that node at once, and of other members just afterwards.
func (w *world) reach(step string, n *node, id uint64) {
	w.logf("node %d group %d: STEP %s", n.id, id, step)
	f, g := &w.faults, w.truth.dir.Group(id)
	if w.Coverage[step]++; g != nil && w.hasLiar(g.Seats.Nodes) && slices.Contains(liarSteps, step) {
		w.Coverage["liar at "+step]++
	}
	switch {
	case !f.active:
		return
	case step == f.aim && w.Coverage["crash at "+step] == 0:
	case f.crashes > 0 && (step == f.aim || w.oneIn(40)):
		f.crashes--
	default:
		return
	}
	w.Coverage["crash at "+step]++
	n.dying = n.dying || w.oneIn(2)
	all, delay := w.oneIn(3), w.between(1, 12)
	for _, victim := range append([]*node{n}, w.nodes...) {
		if victim == n || slices.Contains(g.Involved(), victim.id) && (all || w.oneIn(5)) {
			w.after(delay, victim.crash)
			w.after(delay+w.between(10, 400), victim.start)
		}
	}
}

package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// faults injects crashes, partitions and slow disks. Each ends by itself.
type faults struct {
	active   bool
	aim      string // the step at which this run is sure to crash
	crashes  int    // that are left for other steps
	isolated []*node
	cut      cutLink

	afterRecovery bool // nodes crash once a lost group has been replaced
}

// startFaults aims at one of the steps, chosen by the seed.
func (w *world) startFaults(steps []string) {
	w.faults = faults{active: true, aim: w.aimOf(steps), crashes: w.random.IntN(3)}
	w.cutLinks()
	w.suspendHost()
	w.net.lossRate = pick(w, 0, 1000, 100)
	for range w.random.IntN(3) {
		w.after(w.between(0, 3*second), w.randomFault)
	}
}

func (w *world) aimOf(steps []string) string { return steps[w.seed%uint64(len(steps))] }

func (f *faults) separated(a, b *node) bool {
	return f.cut.drops(a, b) || outageDrops(a, b) || a != nil && b != nil && slices.Contains(f.isolated, a) != slices.Contains(f.isolated, b)
}

func (n *node) diskDelay() millis {
	w := n.w
	if w.faults.active && w.oneIn(200) {
		n.trouble()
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
		n.relapse()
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

// relapse is a crash before any of the last saves of the directory has reached the disk.
func (n *node) relapse() {
	if n.core == nil {
		return
	}
	n.crash()
	if kept := len(n.earlier) - n.w.random.IntN(4); kept < len(n.earlier) && kept >= 0 {
		n.saved, n.earlier = n.earlier[kept], n.earlier[:kept]
		n.w.Coverage["older directories"]++
	}
}

// withCrashesAfterRecovery adds those to a scenario that replaces lost groups.
func withCrashesAfterRecovery(script func(*world)) func(*world) {
	return func(w *world) {
		w.faults.afterRecovery = true
		script(w)
		w.sleep(recoveryCrashes)
	}
}

// recoveryCrashes is the time after a recovery within which nodes may crash.
const recoveryCrashes = 2 * second

// recovered crashes some or all members of a group that has replaced a lost one, twice.
func (w *world) recovered(g *directory.Group) {
	if !w.faults.afterRecovery {
		return
	}
	for _, delay := range []millis{w.between(1, 100), w.between(100, recoveryCrashes-second/2)} {
		all := w.oneIn(3)
		for _, id := range g.Seats.Nodes {
			if n := w.nodes[id]; all || w.oneIn(2) {
				w.Coverage["crashes after a recovery"]++
				w.after(delay, n.relapse)
				w.after(delay+w.between(10, 400), n.start)
			}
		}
	}
}

func (n *node) setFull(full bool) {
	n.full = full
	n.trouble()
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

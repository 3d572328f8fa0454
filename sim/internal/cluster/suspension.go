package cluster

import "github.com/tagma-db/tagma/sim/internal/fields"

// suspensionStream is the random stream of the hosts that pause.
const suspensionStream = variationStream + 0x9a05e

// suspend pauses a node's host, as a virtual machine does. Its monotonic clock stands still, and its wall clock goes on.
func (n *node) suspend(pause millis) {
	w := n.w
	if n.core == nil || n.resumesAt > w.now {
		return
	}
	pause -= pause % tick
	w.Coverage["paused hosts"]++
	w.logf("the host of node %d pauses for %d ms", n.id, pause)
	n.roundAt, n.resumesAt, n.started = 0, w.now+pause, n.started+pause
	n.trouble()
	n.post(func() {})
}

// suspendHost has a quarter of the runs pause one host.
func (w *world) suspendHost() {
	if d := newDice(w.seed, suspensionStream); w.seed >= selectiveSeeds && d.oneIn(4) {
		w.after(1+d.Int64N(3*second), func() {
			if w.faults.active {
				fields.Pick(d, w.nodes).suspend(100 + d.Int64N(3*second))
			}
		})
	}
}

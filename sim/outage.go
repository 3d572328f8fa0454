package sim

import "github.com/tagma-db/tagma/internal/state/storage"

// Outage is a power loss at a chosen point of a run: before the Point-th change of
// the disk or message of a replica, counted from 1 over all its lives. With 0
// nothing happens, and Result.Points says how many there are.
type Outage struct {
	Replica int          `json:"replica"`
	Point   int          `json:"point"`
	All     bool         `json:"all,omitempty"` // the others lose power too
	Loss    storage.Loss `json:"loss,omitempty"`
}

// outage is how far a planned one is.
type outage struct {
	points int
	loss   storage.Loss // of the power losses of this moment
}

// rowSteps are the points of a flush or a start of the rows: more than the
// changes of the disk that most of them make. Pebble makes them beside the run,
// so they are not counted one by one.
const rowSteps = 20

// watch counts what the node writes to its log from here on, if it is alive.
func (n *node) watch(alive bool) {
	if o := n.w.o.Outage; o != nil && o.Replica == n.id && alive {
		n.fs.Watch(func() bool { n.reach(1); return n.dark })
	}
}

// reach passes some points of a planned outage. If it is to strike at one of
// them, nothing that the node does from there on reaches its disk or anyone.
func (n *node) reach(points int) {
	o, have := n.w.o.Outage, &n.w.outage.points
	if o == nil || o.Replica != n.id || n.dark {
		return
	}
	if step := o.Point - *have; step > 0 && step <= points {
		n.dark = true
		if n.rowFS != nil {
			n.rowFS.CutPower(step)
		}
	}
	*have += points
}

// strike carries out an outage whose point came within the last event, and
// then heals the run.
func (w *World) strike() {
	o := w.o.Outage
	if o == nil || !w.nodes[o.Replica].dark {
		return
	}
	w.logf("outage at point %d", o.Point)
	w.mark("outage")
	w.oversight.disturb(second)
	w.outage.loss = o.Loss
	c := w.source.of("outage")
	for _, n := range w.nodes {
		switch span := micros(c.Scale(1, 1000)) * millisecond; {
		case n.dark:
			w.result.Crashes++
			n.down(true)
			n.dark = false
			w.bootLater(n, span)
		case o.All:
			w.crash(n, true, span)
		}
	}
	w.outage.loss = storage.LossDrawn
	w.call(second, func() {
		if w.phase == chaos {
			w.heal()
		}
	})
}

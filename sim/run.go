package sim

import (
	"slices"
	"strconv"
)

// Bounds of the end of a run, in virtual time.
const (
	healBound  = 120 * second // I9: from the healing to the last answer
	quietBound = 60 * second  // I10: from the last answer to silence
	lastOps    = 6            // operations of each client after the healing
)

// Run makes one run. It shares nothing with other runs.
func Run(seed uint64, o Options) Result { return newWorld(seed, o).run() }

func (w *World) run() Result {
	w.begin()
	for w.phase < over {
		if len(w.queue.heap) == 0 {
			w.still()
			continue
		}
		e := w.queue.pop()
		w.now = e.at
		w.handle(&e)
		w.strike()
		w.advance()
	}
	return w.end()
}

// begin starts everything.
func (w *World) begin() {
	w.startClocks()
	for _, n := range w.nodes {
		if n.kind == kindSelective {
			n.startSaboteur()
		}
		n.start(true)
	}
	w.strike()
	w.divide()
	w.cutLinks()
	if z := w.plan.zone; z.how != "" {
		w.call(z.at, w.loseZone)
	}
	for _, n := range w.nodes {
		w.connect(n)
	}
	for _, c := range w.clients {
		w.call(micros(c.c.Choose(20))*millisecond, c.start)
	}
	if w.hostile != nil {
		w.hostile.attackLater()
	}
	if len(w.plan.kinds) > 0 {
		w.nextFault()
	}
}

// advance moves to the next phase when its time has come.
func (w *World) advance() {
	switch w.phase {
	case chaos:
		if w.delivered >= w.plan.messages || w.now >= w.plan.horizon {
			w.heal()
		}
	case healed:
		busy := false
		for _, c := range w.clients {
			busy = busy || c.left > 0 || len(c.open) > 0
		}
		if !busy {
			w.result.Healing = max(w.result.Healing, (w.now-w.healedAt)/millisecond)
			if w.returnZone() {
				return
			}
			w.healedAt, w.phase = w.now, quiet
			w.logf("quiet")
		} else if w.now > w.healedAt+healBound {
			w.tell()
			w.violate(nil, "I9", w.stuck())
		}
	case quiet:
		if w.now > w.healedAt+quietBound {
			if w.result.Byzantine == 0 {
				w.violate(nil, "I10", "an idle group is not silent")
			}
			w.still()
		}
	}
}

// tell logs where everyone stands.
func (w *World) tell() {
	for _, n := range w.nodes {
		if n.host != nil {
			r := n.host.Report()
			w.logf("replica %d %s: view %d active %t stable %d executed %d %s", n.id, n.kind, r.View, r.Active, r.Stable, r.Executed, r.State)
		}
	}
}

func (w *World) stuck() string {
	text := "requests do not complete:"
	for _, c := range w.clients {
		for _, token := range c.open {
			text += " " + strconv.Itoa(token)
		}
	}
	return text
}

// still is a world in which nothing will happen any more.
func (w *World) still() {
	switch w.phase {
	case chaos: // without faults, once clients have asked all that they may
		w.heal()
		return
	case quiet:
		w.check.finish()
	default:
		w.violate(nil, "I9", "everything stands still; "+w.stuck())
	}
	w.phase = over
}

// heal ends all faults: links are whole, every process runs. Only a lost zone stays away.
func (w *World) heal() {
	w.loseZone()
	w.phase, w.healedAt, w.timelyAt = healed, w.now, w.now+aftermath
	w.clocksDue = w.now + clockBound
	w.logf("heal")
	w.mark("healed")
	for _, n := range w.nodes {
		n.resume()
		n.fs.FailSync(0)
		if !n.up && !n.halted {
			w.restart(n)
		}
	}
	w.damageLast()
	w.corruptLast()
	w.join()
	for _, c := range w.clients {
		if w.o.load != nil {
			continue // its callers stop
		}
		c.left = lastOps
		for range w.plan.depth {
			if c.core != nil { // else its start does
				c.think()
			}
		}
	}
}

// end closes the files and tells the result.
func (w *World) end() Result {
	for _, n := range w.nodes {
		if n.process != nil {
			n.process.Close()
		}
		if n.rows != nil {
			n.rows.Close()
		}
	}
	w.checkLoad()
	r := &w.result
	r.Points = w.outage.points
	r.Delivered, r.Virtual = w.delivered, w.now/millisecond
	r.ViewChanges = len(w.check.views)
	r.Marks = append(w.check.names(), w.oversight.excuseMarks()...)
	slices.Sort(r.Marks)
	r.Choices = w.source.choices()
	w.trace.Sum(r.Trace[:0])
	return *r
}

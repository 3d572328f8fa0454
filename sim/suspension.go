package sim

// pausedHosts names the fault in Options.Faults at which whole hosts pause, as a virtual machine does.
// Unlike a paused process, such a host's monotonic clock stands still, and only its wall clock goes on.
const pausedHosts = "paused hosts"

// maxSuspension is the longest pause of a host, in milliseconds.
const maxSuspension = 30_000

// suspension is the time that a host's monotonic clock has missed.
type suspension struct {
	earlier     micros // in the pauses before the last
	from, until micros // of the last
}

// drawPauses gives paused hosts to one unrestricted run in eight, and to a third of those with selective liars.
func (p *plan) drawPauses(c *Chooser, o Options) {
	selective := o.Byzantine == kindSelective
	if !o.restrictsFaults() && (selective && c.Chance(1, 3) || !selective && !o.pinned && c.Chance(1, 8)) {
		p.kinds = append(p.kinds, faultSuspend)
	}
}

// suspendHosts pauses a node's host, and perhaps a second one with it.
func (w *World) suspendHosts(c *Chooser, first *node) {
	w.mark("fault: " + pausedHosts)
	until := w.now + micros(c.Scale(100, maxSuspension))*millisecond
	for _, n := range []*node{first, w.nodes[c.Choose(len(w.nodes))]}[:1+c.Choose(2)] {
		if s := n.suspension; n.up && s.until <= w.now {
			w.logf("the host of node %d pauses for %d ms", n.slot, (until-w.now)/millisecond)
			n.suspension, n.paused = suspension{s.earlier + s.until - s.from, w.now, until}, until
			n.wake()
		}
	}
}

// resume ends the pause of a node's process or host.
func (n *node) resume() {
	s := &n.suspension
	if s.until > n.w.now && n.up { // the round and the tick that it has put off would come too late
		n.working, n.ticking = false, false
		defer n.wake()
	}
	n.paused, s.until = 0, min(s.until, n.w.now)
}

// monotonic is the node's own time, without the pauses of its host.
func (n *node) monotonic() micros {
	s := &n.suspension
	return n.local() - s.earlier - (min(s.until, n.w.now) - s.from)
}

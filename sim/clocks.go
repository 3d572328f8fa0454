package sim

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/server/multihost/groupclock"
)

// wrongClocks names the fault in Options.Faults at which the clocks of any number of nodes jump or drift.
const wrongClocks = "wrong clocks"

// maxClockError keeps the clocks within a minute of each other, in milliseconds.
const maxClockError = 30_000

// clockBound is how long after the healing the correct members may disagree on the time [I9].
const clockBound = 15 * second

// drawClocks gives wrong clocks to one unrestricted run in eight, and to half of those with selective
// liars. The healing does not set them right.
func (p *plan) drawClocks(c *Chooser, o Options) {
	if !o.restrictsFaults() && (c.Chance(1, 8) || o.Byzantine == kindSelective && c.Chance(1, 2)) {
		p.kinds = append(p.kinds, faultClocks, faultClocks)
	}
}

func (p *plan) hasWrongClocks() bool {
	return slices.Contains(p.kinds, faultClocks)
}

// disturbsClocks reports whether the members' times can differ.
func (p *plan) disturbsClocks() bool {
	return p.hasWrongClocks() || slices.Contains(p.kinds, faultSuspend)
}

// startClocks lets the nodes of half of those runs begin with clocks that are far apart.
func (w *World) startClocks() {
	if c := w.source.of("first clocks"); w.plan.hasWrongClocks() && c.Chance(1, 2) {
		for _, n := range w.nodes {
			n.offset = int64(c.Between(-maxClockError, maxClockError))
		}
	}
}

// disturbClocks makes each node's clock jump, drift for a while, or stay as it is.
func (w *World) disturbClocks(c *Chooser, span micros) {
	if !w.plan.hasWrongClocks() {
		return
	}
	w.mark("fault: " + wrongClocks)
	for _, n := range w.nodes {
		switch c.Choose(3) {
		case 1:
			n.offset = int64(c.Between(-maxClockError, maxClockError))
		case 2:
			n.drift(int64(c.Between(-25, 25)), w.now+span)
		}
	}
}

// drift moves the node's clock by some milliseconds twenty times a second. Each step is too small to count as a jump.
func (n *node) drift(step int64, until micros) {
	if w := n.w; w.phase == chaos && w.now < until {
		n.offset = max(-maxClockError, min(n.offset+step, maxClockError))
		w.call(50*millisecond, func() { n.drift(step, until) })
	}
}

// setClockBy gives a newcomer's host a member's time if it arrives after the healing, when no new fault may begin.
func (n *node) setClockBy(member *node) {
	if m := member.process; m != nil && m.timed && n.w.phase > chaos {
		n.offset, n.corrections = m.lead, nil
	}
}

// extendWrongClocks makes the fault last while one correct replica rejects the time of another.
// The healing leaves the clocks wrong, so the fault ends only when the members have corrected them.
// A batch from before then can never prepare, and only a view change gets the group past it.
// The fault ends at the latest after clockBound.
func (n *node) extendWrongClocks(e pbft.Event) {
	w := n.w
	rejected := e.Kind == pbft.EventIgnored && e.Reason == message.ReasonTime
	switch {
	case !rejected || n.absent != "" || !w.plan.disturbsClocks() || !n.correct() || !w.nodes[e.Peer].correct():
	case w.phase > chaos && w.now > w.clocksDue:
		w.violate(n, "I9", fmt.Sprintf("the clocks still disagree: it rejects the time of replica %d", e.Peer))
	default:
		w.timelyAt = max(w.timelyAt, w.now+aftermath)
	}
}

// checkClock requires that two correct members could vote for one batch, also if none is proposed [I9].
func (m *fullNode) checkClock() {
	n, w, r := m.n, m.n.w, m.Replica(0)
	if m.timed = r != nil && n.correct() && w.plan.disturbsClocks() && !r.Host.Plane().Retired(); !m.timed {
		return
	}
	lead := r.Now() - epochMillis - w.now/millisecond
	if max(lead-m.lead, m.lead-lead) > groupclock.Resolution {
		w.logf("  %d/%d is now %d ms ahead, and its host %d ms", n.id, n.boot, lead, lead-r.Correction())
	}
	m.lead = lead
	if w.phase == chaos || w.now <= w.clocksDue || n.absent != "" {
		return
	}
	for _, peer := range w.nodes {
		if other := peer.process; other != nil && other.timed && peer.absent == "" && max(m.lead-other.lead, other.lead-m.lead) > 2*w.plan.params.TimeBound {
			w.violate(n, "I9", fmt.Sprintf("the clocks still disagree: it is %d ms ahead of replica %d", m.lead-other.lead, peer.id))
		}
	}
}

// correctionSaver returns multihost.Options.SaveCorrections. Only runs with wrong clocks model that file.
func (n *node) correctionSaver() func(multihost.Corrections) {
	if !n.w.plan.disturbsClocks() {
		return nil
	}
	return func(c multihost.Corrections) { n.corrections = c }
}

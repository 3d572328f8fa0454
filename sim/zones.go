package sim

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
)

// The other faults end at the healing, so they cannot show that a group works without some of its members.
// A group of six or nine must: it serves with n−q faulty members, and only f of them may be liars [I9].
// In a run with zones, the rest of that number therefore leave at some moment, and are still away when
// the clients must finish their work. Unless their disks are lost, they then return, and the clients go on.

// absence is how a node is away. It is empty while it is not.
type absence string

const (
	zoneStopped  absence = "zone stopped"
	zoneDiskless absence = "zone lost with its disks"
	zoneSilent   absence = "zone silent" // its nodes run, and reach only each other
)

// zoneLoss is the plan of such a run. The zero value is that of any other.
type zoneLoss struct {
	how     absence
	at      micros     // or at the healing, if that is earlier
	victims quorum.Set // correct replicas
}

// drawZones gives zones to one unrestricted run in eight, and to most of those that ask for a size that fits.
// It may change the size, so it comes before all that depends on that.
func (p *plan) drawZones(c *Chooser, o Options) {
	size := quorum.Size(o.N)
	switch {
	case o.restrictsFaults(), o.pinned:
		return
	case o.N == 0 && c.Chance(1, 8):
		p.n = []int{6, 6, 6, 9}[c.Choose(4)]
	case size.F() == 0 || size.Outages() == size.F() || !c.Chance(7, 8):
		return
	}
	p.zone = zoneLoss{how: []absence{zoneStopped, zoneDiskless, zoneSilent}[c.Choose(3)], at: micros(c.Scale(20, 10_000)) * millisecond}
}

// drawVictims takes as many replicas as the liars leave. Any of them could share a zone.
func (p *plan) drawVictims(c *Chooser) {
	if p.zone.how == "" {
		return
	}
	var correct []int
	for id, kind := range p.kindOf {
		if kind == "" {
			correct = append(correct, id)
		}
	}
	for len(correct) > quorum.Size(p.n).Quorum() {
		at := c.Choose(len(correct))
		p.zone.victims.Add(correct[at])
		correct = slices.Delete(correct, at, at+1)
	}
}

// loseZone takes the victims away, once.
func (w *World) loseZone() {
	z := w.plan.zone
	if z.how == "" || w.zoneLost {
		return
	}
	w.zoneLost = true
	w.logf("%s: replicas %b", z.how, z.victims)
	w.mark(string(z.how))
	for _, n := range w.nodes {
		if !z.victims.Has(n.id) {
			continue
		}
		if n.absent = z.how; n.up && z.how != zoneSilent {
			w.result.Crashes++
			n.kill(true)
		}
	}
	w.cut(silenced)
}

// silenced reports whether a link leads into a silent zone, or out of it.
func silenced(a, b *node) bool { return (a.absent == zoneSilent) != (b.absent == zoneSilent) }

// returnZone brings back the victims that have their disks, and reports whether there were any.
func (w *World) returnZone() (returned bool) {
	for _, n := range w.nodes {
		if n.absent == zoneStopped || n.absent == zoneSilent {
			n.absent, returned = "", true
		}
	}
	if returned {
		w.mark("zone returned")
		w.heal()
	}
	return returned
}

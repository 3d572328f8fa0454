package sim

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
	"github.com/tagma-db/tagma/sim/internal/unscripted"
)

const (
	kindUnscripted = "unscripted"
	// idleLies is for how long unscripted liars go on after the clients have finished.
	idleLies = 3 * second
	// smallQuota replaces Params.ClientSize beside them, so that a few lies can exceed it.
	smallQuota = 8 << 10
)

// drawUnscripted gives one in six unrestricted runs unscripted liars, and half of those timely
// links.
func (p *plan) drawUnscripted(c *Chooser, o Options) Options {
	restricted := o.Byzantine != "" || o.restrictsFaults()
	if !restricted && p.n >= 4 && c.Chance(1, 6) {
		o.Byzantine, o.Calm = kindUnscripted, c.Chance(1, 2)
	}
	if o.Byzantine == kindUnscripted && o.Calm {
		p.lag = min(p.lag, int(timelyLag))
	}
	return o
}

// lowerQuota applies smallQuota, unless correct clients may send long operations.
func (w *World) lowerQuota() {
	if len(w.improvisers) > 0 && w.scarcity == nil && w.o.service == nil {
		w.plan.params.ClientSize, w.cfg.Params.ClientSize = smallQuota, smallQuota
	}
}

// improviser drives a node's unscripted liar. It changes some of what the node's host sends, and
// adds messages of its own. It overhears every link, and its additions overtake other frames.
type improviser struct {
	n     *node
	liar  *unscripted.Liar
	next  host.Outbox // where the host would send; nil until it has started
	c     *Chooser
	pause micros       // between two additions, on average
	count int          // of additions
	armed *Chooser     // of an addition that waits for a frame on any link; nil: none
	cue   message.Kind // of that frame; 0: any
}

func newImproviser(n *node) *improviser {
	c := n.w.source.of("improviser", n.slot)
	return &improviser{n: n, liar: unscripted.New(n.w.signers[n.id]), c: c, pause: micros(c.Scale(8, 64)) * millisecond}
}

// seat returns the outbox of the node's host in an epoch.
func (a *improviser) seat(cfg *message.Config, next host.Outbox) host.Outbox {
	if a.next == nil {
		a.inventLater()
	}
	a.liar.Seat(cfg, a.n.id)
	a.next = next
	return a
}

// ToReplica implements host.Outbox.
func (a *improviser) ToReplica(id int, f *wire.Frame) { a.next.ToReplica(id, a.alter(f)) }

// ToClient implements host.Outbox.
func (a *improviser) ToClient(key auth.PublicKey, f *wire.Frame) { a.next.ToClient(key, a.alter(f)) }

func (a *improviser) alter(f *wire.Frame) *wire.Frame {
	if c := a.n.whim.strike(); c != nil && !a.done() {
		return a.liar.Alter(c, f)
	}
	return f
}

func (a *improviser) done() bool {
	w := a.n.w
	return w.phase >= quiet && w.now > w.healedAt+idleLies
}

// inventLater makes the next addition after a while. Each has its own Chooser, so that
// Shrink can remove any of them.
func (a *improviser) inventLater() {
	const refocus = 128 // additions
	w := a.n.w
	w.call(2*a.pause-micros(a.c.Choose(int(2*a.pause))), func() {
		if a.done() {
			return
		}
		if a.count%refocus == 0 {
			a.liar.Focus(a.c)
		}
		a.count++
		switch c := w.source.of("lie", a.n.slot, a.count); c.Choose(4) {
		case 1:
			a.invent(c)
		case 2:
			a.armed, a.cue = c, 0
		case 3: // the first frame of an exchange, which is otherwise rare among the votes
			a.armed, a.cue = c, message.KindRequest
		}
		a.inventLater()
	})
}

// invent sends an addition to all other nodes, or to some.
func (a *improviser) invent(c *Chooser) {
	frames, all := a.liar.Invent(c), c.Chance(1, 2)
	for _, to := range a.n.w.nodes {
		if to != a.n && (all || c.Chance(1, 2)) {
			a.rush(to, frames)
		}
	}
}

// rush delivers frames in order, without the delay of the link.
func (a *improviser) rush(to *node, frames []*wire.Frame) {
	w := a.n.w
	for i, f := range frames {
		w.logf("  %d sends %d the %s %s", a.n.id, to.id, message.Kind(f.Kind), f.Digest())
		w.check.court.noted(f)
		w.later(micros(i), event{kind: evArrive, to: int32(to.slot), from: int32(a.n.slot), gen: w.net.links[a.n.slot][to.slot].gen, frame: f})
	}
}

// intercept sees a frame before the node's host, and reports whether to keep it from the host. a may be nil.
func (a *improviser) intercept(from *node, f *wire.Frame) bool {
	if a == nil || a.next == nil {
		return false
	}
	if from.correct() && !a.done() {
		a.rush(from, a.liar.Answer(f))
	}
	return a.liar.Forged(f)
}

// overhear shows the unscripted liars a frame that a correct replica or client sends.
func (w *World) overhear(f *wire.Frame) {
	for _, a := range w.improvisers {
		a.liar.Observe(f)
		if c := a.armed; c != nil && (a.cue == 0 || a.cue == message.Kind(f.Kind)) {
			a.armed = nil
			a.invent(c)
		}
	}
}

// improvises reports whether an unscripted liar can sign for a key.
func (w *World) improvises(key auth.PublicKey) bool {
	return slices.ContainsFunc(w.improvisers, func(a *improviser) bool { return idealsig.SignsFor(a.n.key(), key) })
}

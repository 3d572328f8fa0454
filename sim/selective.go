package sim

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/unscripted"
)

const (
	// kindSelective is a correct node behind an unscripted.Saboteur, which sees all that it sends.
	kindSelective = "selective"
	// maxForgeries is how many messages such a liar adds: each kind about twice.
	maxForgeries = 150
	// readyBound is how long a node may wait for its links, by its own clock [I9].
	readyBound = message.Ticks(61 * second / tick)
)

// drawSelective gives one in six unrestricted runs selective liars, and a quarter of those timely links.
func (p *plan) drawSelective(c *Chooser, o Options) Options {
	restricted := o.Byzantine != "" || o.restrictsFaults() || o.pinned
	if !restricted && p.n >= 4 && c.Chance(1, 6) {
		o.Byzantine, o.Calm = kindSelective, c.Chance(1, 4)
	}
	if o.Byzantine == kindSelective && o.Calm {
		p.lag = min(p.lag, int(timelyLag))
	}
	return o
}

// startSaboteur makes a node a selective liar.
func (n *node) startSaboteur() {
	w := n.w
	n.saboteur = unscripted.NewSaboteur(w.source.of("saboteur", n.slot), w.signers[n.id], 0)
	n.saboteur.Seat(w.cfg, n.id)
	n.forgeLater(w.source.of("forgeries", n.slot), maxForgeries)
}

// forgeLater sends forgeries to the other nodes, one after the other.
func (n *node) forgeLater(c *Chooser, left int) {
	w := n.w
	w.call(micros(200-c.Choose(200))*millisecond, func() {
		if to := c.Choose(w.plan.n + 1); to > 0 {
			w.transmit(n, to-1, n.saboteur.Forge())
		}
		if left > 1 && w.phase < quiet {
			n.forgeLater(c, left-1)
		}
	})
}

// sabotage has a selective liar treat a frame, and sends what is left of it.
func (n *node) sabotage(to auth.PublicKey, f *wire.Frame, send func(*wire.Frame)) {
	w := n.w
	d := n.saboteur.Treat(w.now/millisecond, to, f)
	if d.Action != unscripted.Passes {
		what := string(d.Action) + " " + string(unscripted.KindOf(f))
		w.mark("a liar " + what)
		w.logf("  %d %s for %.2x", n.id, what, to[:])
	}
	switch {
	case d.DelayMillis > 0:
		w.call(d.DelayMillis*millisecond, func() { send(d.Frame) })
	case d.Frame != nil:
		send(d.Frame)
	}
}

// checkReady requires that no liar keeps a correct node waiting for its links [I9].
func (m *fullNode) checkReady() {
	if n := m.n; n.correct() && n.ticks() > m.openedAt+readyBound && len(m.AwaitedLinks()) > 0 {
		n.w.violate(n, "I9", "still waits for its links")
	}
}

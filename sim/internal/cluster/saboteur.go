package cluster

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/sim/internal/fields"
	"github.com/tagma-db/tagma/sim/internal/unscripted"
)

const (
	// selectiveSeeds is the first seed whose random scenarios may draw a saboteur or a paused host.
	// Mutants rely on those below it.
	selectiveSeeds = 640
	// saboteurStream is the random stream of node 0 as a saboteur. Those of the other nodes follow it.
	saboteurStream = variationStream + 0x5ab0

	// shortEras lets a saboteur finish the changes in which no other node can take its place.
	shortEras    = 4 * second
	maxForgeries = 150 // of one saboteur: each kind about twice

	forges unscripted.Action = "forges"
)

// maySabotage makes a saboteur of half of the unscripted liars.
func (w *world) maySabotage(n *node) {
	if d := newDice(w.seed, saboteurStream+uint64(n.id)); w.seed >= selectiveSeeds && d.oneIn(2) {
		w.sabotage(n, d, shortEras)
	}
}

// sabotage makes a node a selective liar, whose habits last for at most longestEra unless that is 0.
func (w *world) sabotage(n *node, d dice, longestEra millis) {
	if n.liar == nil {
		n.liar = &liar{n: n}
	}
	n.saboteur = unscripted.NewSaboteur(d, n.signer(), longestEra)
	n.saboteur.Seat(w.first.Config, 0) // until it takes a seat of its own
	w.Coverage["selective liars"]++
	n.forgeLater(d, maxForgeries)
}

// forgeLater sends forgeries to the other nodes, one after the other.
func (n *node) forgeLater(d dice, left int) {
	w := n.w
	w.after(1+d.Int64N(100), func() {
		if left == 0 || n.gone {
			return
		}
		if to := fields.Pick(d, w.nodes); to != n {
			f := n.saboteur.Forge()
			n.noteDeed(forges, f)
			w.net.carry(n.key, to.key, f)
			left--
		}
		n.forgeLater(d, left)
	})
}

// sendSabotaged has a saboteur treat a frame, and sends what is left of it.
func (n *node) sendSabotaged(to auth.PublicKey, f *wire.Frame) {
	w := n.w
	d := n.saboteur.Treat(w.now, to, f)
	if d.Action != unscripted.Passes {
		n.noteDeed(d.Action, f)
	}
	switch {
	case d.DelayMillis > 0:
		w.after(d.DelayMillis, func() { w.net.carry(n.key, to, d.Frame) })
	case d.Frame != nil:
		w.net.carry(n.key, to, d.Frame)
	}
}

func (n *node) noteDeed(action unscripted.Action, f *wire.Frame) {
	n.w.Coverage[deed(action, unscripted.KindOf(f))]++
	n.w.logf("node %d: %s", n.id, deed(action, unscripted.KindOf(f)))
}

// deed is the entry of Coverage for what a saboteur does with a kind of message.
func deed(action unscripted.Action, kind unscripted.Kind) string {
	return "a liar " + string(action) + " " + string(kind)
}

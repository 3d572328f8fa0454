package cluster

import "github.com/tagma-db/tagma/sim/internal/fields"

const (
	// cutLinkStream is the random stream of the links that are cut.
	cutLinkStream = variationStream + 0x11c
	// cutLinkSeeds is the first seed that may cut one. Mutants rely on those below it.
	cutLinkSeeds = 2 * scriptedSeeds
)

// cutLink is one link that carries nothing. The zero value is none.
type cutLink struct {
	from, to *node
	both     bool // directions
}

func (c cutLink) drops(from, to *node) bool {
	return c.from != nil && (from == c.from && to == c.to || c.both && from == c.to && to == c.from)
}

// cutLinks has a third of the runs cut a few links, one after the other, each between two members of
// a group. Unlike a partition, such a cut leaves both ends a quorum, but not the same one.
func (w *world) cutLinks() {
	d := newDice(w.seed, cutLinkStream)
	if w.seed < cutLinkSeeds || !d.oneIn(3) {
		return
	}
	at := millis(0)
	for range 1 + d.IntN(3) {
		at += 1 + d.Int64N(second)
		w.after(at, func() {
			members := fields.Pick(d, w.truth.dir.LiveGroups()).Seats.Nodes
			if order := d.Perm(len(members)); w.faults.active && len(order) > 1 {
				c := cutLink{w.nodes[members[order[0]]], w.nodes[members[order[1]]], !d.oneIn(3)}
				w.faults.cut = c
				w.Coverage["cut links"]++
				w.logf("the link from node %d to node %d is cut; both ways: %t", c.from.id, c.to.id, c.both)
			}
		})
		at += 200 + d.Int64N(4*second)
		w.after(at, func() { w.faults.cut = cutLink{} })
	}
}

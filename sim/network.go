package sim

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// network is the directed links between nodes, by slot.
type network struct {
	links [][]link
	sides []int    // by slot: which twin it talks to; 2: both
	old   []letter // the last ones that were remembered, a ring
	kept  int      // ever
}

// link is one direction between two nodes.
type link struct {
	c     *Chooser
	gen   uint32 // of the connection; frames of an older one are lost
	cut   bool   // nothing passes
	dirty bool   // something was lost: a LinkUp is owed
	last  micros // when the last frame arrives
}

// letter is an old frame that may be delivered again.
type letter struct {
	from, to int
	frame    *wire.Frame
}

// oldLetters bounds the frames kept for replays.
const oldLetters = 256

func newNetwork(w *World) network {
	n := network{links: make([][]link, len(w.nodes)), sides: make([]int, len(w.nodes))}
	sides := w.source.of("sides")
	for i := range n.links {
		n.links[i] = make([]link, len(w.nodes))
		for j := range n.links[i] {
			n.links[i][j].c = w.source.of("net", i, j)
		}
		if n.sides[i] = sides.Choose(3); len(w.o.Periods) > 0 {
			n.sides[i] = 2
		}
	}
	return n
}

// transmit sends a frame from a node to an identity.
func (w *World) transmit(from *node, id int, f *wire.Frame) {
	if id < 0 || id >= w.plan.n || id == from.id {
		return
	}
	w.check.court.noted(f)
	twin := 0
	for _, to := range w.nodes {
		if to.id != id {
			continue
		}
		if to.kind != "twins" || w.net.sides[from.slot] == 2 || w.net.sides[from.slot] == twin {
			w.carry(from, to, f)
		}
		twin++
	}
}

// carry takes a frame along one link.
func (w *World) carry(from, to *node, f *wire.Frame) {
	l := &w.net.links[from.slot][to.slot]
	if !to.up || l.cut {
		l.dirty = true
		return
	}
	p := &w.plan
	if w.phase == chaos {
		if p.drop > 0 && l.c.Chance(p.drop, 10_000) || w.strandsCertificate(from, to, f) {
			w.lose(from, to)
			return
		}
		if p.twice > 0 && l.c.Chance(p.twice, 10_000) {
			w.deliver(l, from, to, f, micros(l.c.Scale(1, 300))*millisecond)
		}
		if l.c.Chance(1, 64) {
			w.remember(from.slot, to.slot, f)
		}
	}
	w.deliver(l, from, to, f, 0)
}

func (w *World) deliver(l *link, from, to *node, f *wire.Frame, extra micros) {
	d := micros(w.plan.delay+l.c.Choose(w.plan.jitter)) + extra
	if w.phase == chaos && w.plan.stray > 0 && l.c.Chance(w.plan.stray, 10_000) {
		d += micros(l.c.Scale(1, 800)) * millisecond
	}
	if w.plan.fifo {
		d = max(d, l.last-w.now)
		l.last = w.now + d
	}
	if !w.cross(from.slot, to.slot, d, event{kind: evArrive, to: int32(to.slot), from: int32(from.slot), gen: l.gen, frame: f}) {
		w.lose(from, to)
	}
}

func (w *World) arrive(e *event) {
	from, to := w.nodes[e.from], w.nodes[e.to]
	l := &w.net.links[e.from][e.to]
	if !to.up || e.gen != l.gen || l.cut {
		l.dirty = true
		return
	}
	if to.improviser.intercept(from, e.frame) || to.saboteur != nil && to.saboteur.Receive(e.frame) {
		return
	}
	if !from.correct() {
		to.suspect += len(e.frame.Raw())
	}
	to.inbox = append(to.inbox, arrival{host.Source{Replica: from.id, Client: from.key()}, e.frame})
	to.wake()
}

// unpack is a frame as its receiver has it: in the codec tier read from its
// bytes; the model spares itself that, for frames do not change.
func (w *World) unpack(f *wire.Frame) *wire.Frame {
	if !w.plan.real {
		return f
	}
	out, err := wire.Decode(f.Raw())
	if err != nil {
		panic("sim: a frame was damaged on its way")
	}
	return out
}

// lose drops a frame: both ends learn later that the queue has drained.
func (w *World) lose(from, to *node) {
	l := &w.net.links[from.slot][to.slot]
	if l.dirty {
		return
	}
	l.dirty = true
	w.call(micros(l.c.Scale(20, 1000))*millisecond, func() { w.mend(from, to) })
}

// mend tells both ends of a link that it is whole again, if it is.
func (w *World) mend(a, b *node) {
	there, back := &w.net.links[a.slot][b.slot], &w.net.links[b.slot][a.slot]
	if !a.up || !b.up || there.cut || back.cut {
		there.dirty = true
		return
	}
	there.dirty, back.dirty = false, false
	for _, n := range []*node{a, b} {
		other := a
		if n == a {
			other = b
		}
		n.round(func() { n.process.linkUp(other) })
		if !a.up || !b.up {
			return
		}
	}
}

// sever loses all that is under way between two nodes.
func (w *World) sever(a, b *node) {
	there, back := &w.net.links[a.slot][b.slot], &w.net.links[b.slot][a.slot]
	w.scarcity.sever(a, b)
	there.gen++
	back.gen++
	there.dirty, back.dirty = true, true
}

// disconnect severs all links of a node.
func (w *World) disconnect(n *node) {
	for _, other := range w.nodes {
		if other != n {
			w.sever(n, other)
		}
	}
}

// connect makes the links of a node anew, each a little later.
func (w *World) connect(n *node) {
	for _, other := range w.nodes {
		if other.id != n.id {
			w.call(micros(n.c.Scale(1, 50))*millisecond, func() { w.mend(n, other) })
		}
	}
}

// connectAll mends every link that lost something.
func (w *World) connectAll() {
	for i, a := range w.nodes {
		for _, b := range w.nodes[:i] {
			if a.id != b.id && (w.net.links[a.slot][b.slot].dirty || w.net.links[b.slot][a.slot].dirty) {
				w.call(micros(a.c.Scale(1, 50))*millisecond, func() { w.mend(a, b) })
			}
		}
	}
}

// partition cuts the links for which apart says so, and mends them later.
func (w *World) partition(apart func(from, to *node) bool, for_ micros) {
	w.cut(apart)
	w.call(for_, w.join)
}

func (w *World) cut(apart func(from, to *node) bool) {
	for _, a := range w.nodes {
		for _, b := range w.nodes {
			if a.id != b.id && apart(a, b) {
				w.net.links[a.slot][b.slot].cut = true
				w.net.links[a.slot][b.slot].dirty = true
			}
		}
	}
}

// join ends all partitions but that of a silent zone.
func (w *World) join() {
	for i := range w.net.links {
		for j := range w.net.links[i] {
			w.net.links[i][j].cut = silenced(w.nodes[i], w.nodes[j])
		}
	}
	w.connectAll()
}

// remember keeps an old frame.
func (w *World) remember(from, to int, f *wire.Frame) {
	if len(w.net.old) < oldLetters {
		w.net.old = append(w.net.old, letter{})
	}
	w.net.old[w.net.kept%oldLetters] = letter{from, to, f}
	w.net.kept++
}

// replay delivers old frames again.
func (w *World) replay(c *Chooser) {
	for range min(8, len(w.net.old)) {
		old := w.net.old[c.Choose(len(w.net.old))]
		l := &w.net.links[old.from][old.to]
		w.deliver(l, w.nodes[old.from], w.nodes[old.to], old.frame, micros(c.Choose(50))*millisecond)
	}
}

// ask sends a client's frame to the nodes of one identity, or to all.
func (w *World) ask(c *client, to int, f *wire.Frame) {
	if hashed, err := wire.Decode(f.Raw()); err == nil {
		f = hashed // a client's own frame would be hashed again at each use
	}
	w.check.court.noted(f)
	w.overhear(f)
	if w.hostile != nil && message.Kind(f.Kind) == message.KindRequest {
		w.hostile.seen.add(f)
	}
	for _, n := range w.nodes {
		if to != message.ToAll && to != n.id || w.phase == chaos && w.plan.drop > 0 && c.mail.Chance(w.plan.drop, 10_000) {
			continue
		}
		w.cross(w.hostOf(c), n.slot, micros(w.plan.delay+c.mail.Choose(w.plan.jitter)), event{kind: evAsked, to: int32(n.slot), from: int32(c.id), frame: f})
	}
}

func (w *World) asked(e *event) { w.nodes[e.to].hear(w.clients[e.from].key(), e.frame) }

// answer sends a node's frame to a client.
func (w *World) answer(n *node, key auth.PublicKey, f *wire.Frame) {
	if w.hostile != nil && n.correct() {
		w.hostile.checkAnswer(n, key, f)
	}
	for _, c := range w.clients {
		if !c.gets(key, f) || n.absent != "" || w.phase == chaos && w.plan.drop > 0 && c.mail.Chance(w.plan.drop, 10_000) {
			continue
		}
		w.cross(n.slot, w.hostOf(c), micros(w.plan.delay+c.mail.Choose(w.plan.jitter)), event{kind: evReply, to: int32(c.id), from: int32(n.id), frame: f})
	}
}

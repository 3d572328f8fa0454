package cluster

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// endpoint is a node or a client.
type endpoint interface {
	// receive reports whether the endpoint took the frame.
	receive(from auth.PublicKey, f *wire.Frame) bool
}

// network delays, reorders, duplicates and loses frames. Like the real transport, it
// tells both nodes when a link that has lost frames works again.
type network struct {
	w         *world
	endpoints map[auth.PublicKey]endpoint
	broken    map[[2]*node]bool
	delay     millis
	lossRate  int // one frame in so many while faults are active; 0: none

	// roundTrips, unless nil, are added to the delay, by the zones of both ends. Clients are in the first zone.
	roundTrips [][]millis

	// drop is a scenario's filter; it may be nil. A client is a nil node.
	drop func(from, to *node, f *wire.Frame) bool

	lastSent millis // of anything but a probe, by a correct node
	lastKind uint8
}

func newNetwork(w *world) network {
	return network{w: w, endpoints: map[auth.PublicKey]endpoint{}, broken: map[[2]*node]bool{}, delay: w.between(1, 4)}
}

func (t *network) node(key auth.PublicKey) *node {
	n, _ := t.endpoints[key].(*node)
	return n
}

// send is the only way onto the network for what a node says, so that a saboteur misses nothing.
func (t *network) send(from, to auth.PublicKey, f *wire.Frame) {
	if n := t.node(from); n != nil && n.saboteur != nil {
		n.sendSabotaged(to, f)
	} else {
		t.carry(from, to, f)
	}
}

// carry takes a frame along a link.
func (t *network) carry(from, to auth.PublicKey, f *wire.Frame) {
	w, a, b, target := t.w, t.node(from), t.node(to), t.endpoints[to]
	if target == nil || t.drop != nil && t.drop(a, b, f) {
		b.miss(a)
		return
	}
	if !a.lies() {
		for _, x := range w.improvisers {
			x.overhear(to, f)
		}
	}
	deliver := func() {
		w.Trace = (w.Trace ^ uint64(w.now)<<24 ^ uint64(len(f.Body))<<8 ^ uint64(to[0])) * 0x100000001b3
		if w.faults.separated(a, b) || !target.receive(from, f) {
			b.miss(a)
			t.reconnect(a, b)
		}
	}
	if w.faults.active && t.lossRate > 0 {
		switch w.random.IntN(t.lossRate) {
		case 0:
			b.miss(a)
			t.reconnect(a, b)
			return
		case 1:
			w.after(w.between(1, 2*second), deliver)
		case 2:
			b.miss(a)
			w.after(w.between(1, 300), deliver)
			return
		}
	}
	if !w.scarcity.cross(from, to, f, func() { w.after(t.distance(a, b)+w.between(t.delay, t.delay+2), deliver) }) {
		t.reconnect(a, b)
	}
}

// distance returns the time that a frame needs between the zones of two nodes. A client is a nil node.
func (t *network) distance(a, b *node) millis {
	if t.roundTrips == nil {
		return 0
	}
	zone := func(n *node) int {
		if n == nil {
			return 0
		}
		return t.w.zones[n.id]
	}
	return t.roundTrips[zone(a)][zone(b)] / 2
}

// reconnect dials until the link between two nodes is up again.
func (t *network) reconnect(a, b *node) {
	link := [2]*node{a, b}
	if a == nil || b == nil || a == b || a.gone || b.gone || t.broken[link] || t.broken[[2]*node{b, a}] {
		return
	}
	t.broken[link] = true
	t.w.after(t.w.between(20, 150), func() {
		delete(t.broken, link)
		if t.w.faults.separated(a, b) || !a.admits(b.key) || !b.admits(a.key) {
			t.reconnect(a, b)
			return
		}
		a.post(func() { a.core.LinkUp(b.key) })
		b.post(func() { b.core.LinkUp(a.key) })
	})
}

// carries reports whether a frame is a control message of the same type as m.
func carries(f *wire.Frame, m control.Message) bool {
	return f.Kind == control.Kind && tagOf(f) == m.Tag()
}

// tagOf returns the tag of a control message, or 0 if it is cut short.
func tagOf(f *wire.Frame) uint8 {
	if len(f.Body) <= 8 {
		return 0
	}
	return f.Body[8]
}

// relayed returns the request in a Relay and its operation. Each is nil if the packet has no valid one.
func (w *world) relayed(p control.Packet) (q *message.Request, op control.Op) {
	relay, ok := p.Body.(*control.Relay)
	if !ok {
		return nil, nil
	}
	f, err := wire.Decode(relay.Request)
	if err != nil || message.Kind(f.Kind) != message.KindRequest {
		return nil, nil
	}
	if m, err := message.Decode(w.first.Config, f); err == nil {
		q, _ = m.Request()
		q.Each(func(raw []byte) { op, _ = control.DecodeOp(p.Group, raw) })
	}
	return q, op
}

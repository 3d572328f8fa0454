package sim

import (
	"strings"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/links"
)

// scarcity limits the bandwidth of every host, and charges CPU and disk time for each byte.
type scarcity struct {
	w     *World
	c     *Chooser
	hosts []*links.Host   // the nodes by slot, then the clients
	conns [][]*links.Conn // by sender and receiver; nil until it is used

	cpuNanos, diskNanos int // for each byte that a node receives or logs
	longest             int // bytes by which a value may be padded
}

// newScarcity returns nil for the runs in which nothing is scarce: three in four.
func newScarcity(w *World) *scarcity {
	s := &scarcity{w: w, c: w.source.of("scarcity")}
	if w.o.load == nil && (w.o.service != nil || len(w.o.Periods) > 0 || w.plan.calm && !w.o.Calm || !s.c.Chance(1, 4)) {
		return nil
	}
	s.cpuNanos, s.diskNanos, s.longest = s.c.Scale(1, 10), s.c.Scale(1, 10), s.c.Scale(3_000, 100_000)
	mbit := s.c.Scale(10, 1000)
	for range len(w.nodes) + w.plan.clients {
		h := &links.Host{Mbit: mbit * s.c.Between(1, 3)}
		if w.o.load != nil {
			h.Mbit = w.o.load.mbit
		}
		s.hosts, s.conns = append(s.hosts, h), append(s.conns, make([]*links.Conn, len(w.nodes)+w.plan.clients))
	}
	w.mark("scarce bandwidth")
	return s
}

// Now implements links.Clock.
func (s *scarcity) Now() int64 { return int64(s.w.now) }

// After implements links.Clock.
func (s *scarcity) After(delay int64, do func()) { s.w.call(micros(delay), do) }

// pad makes some values long.
func (s *scarcity) pad(value string) string {
	if s == nil || s.c.Choose(4) > 0 {
		return value
	}
	return value + strings.Repeat(" ", s.c.Scale(1000, s.longest))
}

func (w *World) hostOf(c *client) int { return len(w.nodes) + c.id }

// cross takes a frame from one host to another, and then has the event happen after a
// delay. It reports false if the sender's queue is full.
func (w *World) cross(from, to int, delay micros, e event) bool {
	s := w.scarcity
	if s == nil {
		w.later(delay, e)
		return true
	}
	if s.conns[from][to] == nil {
		s.conns[from][to] = &links.Conn{Clock: s, From: s.hosts[from], To: s.hosts[to], Window: s.c.Between(3, 8)}
		if to < len(w.nodes) {
			s.conns[from][to].Arriving = func(took int64) { s.arriving(from, w.nodes[to], micros(took)) }
		}
	}
	return s.conns[from][to].Send(e.frame, func() { w.later(delay, e) })
}

// slowArrival is what a node's transport has to tell in its next round.
type slowArrival struct {
	from host.Source
	took message.Ticks
}

func (s *scarcity) arriving(from int, to *node, took micros) {
	a := slowArrival{took: message.Ticks(took / tick)}
	if nodes := s.w.nodes; from < len(nodes) {
		a.from = host.Source{Replica: nodes[from].id, Client: nodes[from].key()}
	} else {
		a.from = host.Source{Replica: pbft.FromClient, Client: s.w.clients[from-len(nodes)].key()}
	}
	to.slow = append(to.slow, a)
}

// sever loses what is queued between two nodes.
func (s *scarcity) sever(a, b *node) {
	if s == nil {
		return
	}
	for _, c := range []*links.Conn{s.conns[a.slot][b.slot], s.conns[b.slot][a.slot]} {
		if c != nil {
			c.Break()
		}
	}
}

// work keeps a node busy with a frame that it has received.
func (s *scarcity) work(n *node, f *wire.Frame) {
	if s != nil {
		n.paused = max(n.paused, s.w.now) + micros(len(f.Raw())*s.cpuNanos/1000)
	}
}

// writing is how much longer a sync takes for the length of its records.
func (s *scarcity) writing(records [][]byte) (d micros) {
	for i := 0; s != nil && i < len(records); i++ {
		d += micros(len(records[i]) * s.diskNanos / 1000)
	}
	return d
}

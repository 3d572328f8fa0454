package cluster

import (
	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/sim/internal/links"
	"github.com/tagma-db/tagma/wire"
)

// scarcity limits the bandwidth of every node and client, and the CPU time of nodes. The
// zero value limits nothing.
type scarcity struct {
	w           *world
	mbit        int
	millisPerMB millis // that a node needs for what it receives
	cpuWait     millis // for which other processes keep a node from running after each round, on average

	all   []*links.Host // the hosts, in the order of their first use
	hosts map[auth.PublicKey]*links.Host
	conns map[[2]auth.PublicKey]*links.Conn // by sender and receiver
}

func (w *world) limit(mbit int, millisPerMB millis) {
	w.scarcity = scarcity{w: w, mbit: mbit, millisPerMB: millisPerMB, hosts: map[auth.PublicKey]*links.Host{}, conns: map[[2]auth.PublicKey]*links.Conn{}}
}

// Now implements links.Clock.
func (s *scarcity) Now() int64 { return 1000 * s.w.now }

// After implements links.Clock.
func (s *scarcity) After(delay int64, do func()) { s.w.after(delay/1000, do) }

func (s *scarcity) host(key auth.PublicKey) *links.Host {
	if s.hosts[key] == nil {
		s.hosts[key] = &links.Host{Mbit: s.mbit}
		s.all = append(s.all, s.hosts[key])
	}
	return s.hosts[key]
}

// cross calls arrive once a frame has passed the links of both ends. It reports false if
// the sender's queue is full.
func (s *scarcity) cross(from, to auth.PublicKey, f *wire.Frame, arrive func()) bool {
	if s.mbit == 0 {
		arrive()
		return true
	}
	ends := [2]auth.PublicKey{from, to}
	if s.conns[ends] == nil {
		s.conns[ends] = &links.Conn{Clock: s, From: s.host(from), To: s.host(to), Window: 3 + s.w.random.IntN(6)}
		if n := s.w.net.node(to); n != nil {
			s.conns[ends].Arriving = func(micros int64) { n.post(func() { n.core.Arriving(from, pbft.Ticks(micros/1000/tick)) }) }
		}
	}
	return s.conns[ends].Send(f, arrive)
}

// work keeps a node busy with a frame that it handles.
func (s *scarcity) work(n *node, f *wire.Frame) {
	if took := millis(len(f.Raw())) * s.millisPerMB >> 20; took > 0 {
		n.busyUntil = max(n.busyUntil, s.w.now) + took
		n.core.Took(pbft.Ticks((n.busyUntil - s.w.now) / tick))
	}
}

// preempt lets other processes run before a node's next round.
func (s *scarcity) preempt(n *node) {
	if s.cpuWait > 0 {
		wait := s.w.between(0, 2*s.cpuWait)
		n.busyUntil = max(n.busyUntil, s.w.now) + wait
		n.core.Waited(pbft.Ticks(wait / tick))
	}
}

// sent returns the bytes that have left all hosts.
func (s *scarcity) sent() (bytes int64) {
	for _, h := range s.all {
		bytes += h.Sent
	}
	return bytes
}

package cluster

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/sim/internal/links"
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
			s.conns[ends].Arriving = func(micros int64) { n.post(func() { n.core.Arriving(from, message.Ticks(micros/1000/tick)) }) }
		}
	}
	return s.conns[ends].Send(f, arrive)
}

// work keeps a node busy with a frame that it handles.
func (s *scarcity) work(n *node, f *wire.Frame) {
	if took := millis(len(f.Raw())) * s.millisPerMB >> 20; took > 0 {
		n.busyUntil = max(n.busyUntil, s.w.now) + took
		n.core.Took(message.Ticks((n.busyUntil - s.w.now) / tick))
	}
}

// preempt lets other processes run before a node's next round.
func (s *scarcity) preempt(n *node) {
	if s.cpuWait > 0 {
		wait := s.w.between(0, 2*s.cpuWait)
		n.busyUntil = max(n.busyUntil, s.w.now) + wait
		n.core.Waited(message.Ticks(wait / tick))
	}
}

// sent returns the bytes that have left all hosts.
func (s *scarcity) sent() (bytes int64) {
	for _, h := range s.all {
		bytes += h.Sent
	}
	return bytes
}

// withScarcity runs a scenario on links and CPUs whose limits follow from the seed.
func withScarcity(script func(*world)) func(*world) {
	return func(w *world) {
		w.limit(w.drawLimits())
		w.scarcity.cpuWait = pick[millis](w, 0, 0, 5, 20)
		script(w)
	}
}

func (w *world) drawLimits() (mbit int, millisPerMB millis) {
	return pick(w, 10, 20, 50, 100, 1000), pick[millis](w, 0, 10, 100, 300)
}

// scarceCopy moves or drains up to 4 MB, without faults and under limits that follow from the seed.
func scarceCopy(w *world) {
	mbit, millisPerMB := w.drawLimits()
	w.copyUnderLimits(pick(w, copyByMove, copyByDrain), w.between(1, 4)<<20, mbit, millisPerMB)
}

// bulkChange is a change that sends so many copies of a keyspace.
type bulkChange struct {
	start  func(*world, *keyspace)
	copies int64
}

var (
	copyByMove  = bulkChange{func(w *world, k *keyspace) { w.move(k, 2) }, 4}
	copyByDrain = bulkChange{func(w *world, _ *keyspace) {
		w.command(&directory.SetNodeState{Nodes: []int{7}, State: directory.Draining})
	}, 1}
)

// copyUnderLimits requires that a change finishes with little traffic beyond its copies, that
// no primary is replaced, and that another keyspace of the same group is served meanwhile.
func (w *world) copyUnderLimits(change bulkChange, stored int64, mbit int, millisPerMB millis) {
	s := apart()
	s.settings = append(s.settings, "move-page-bytes", "1MiB")
	w.found(s)
	w.truth.addKeyspace(w.founding.Groups[1])
	k, other := w.truth.spaces[0], w.user(w.truth.spaces[2])
	writer := w.user(k)
	for i := range 64 {
		writer.submit(kv.Put{Key: fmt.Append(nil, "row", i), Value: make([]byte, stored/64)}.Encode(), directory.Write)
	}
	w.await("the puts", writer.idle)
	w.sleep(3 * second)

	w.limit(mbit, millisPerMB)
	began, views, longest := w.now, w.Coverage["view left"], millis(0)
	for change.start(w, k); !w.truth.settled; w.sleep(second / 4) {
		asked := w.now
		other.do(increment)
		longest = max(longest, w.now-asked)
		w.require(w.now-began < 30*second, "overload: the change has not finished")
	}
	sent := w.scarcity.sent()
	w.logf("%d ms, %d kB sent, the slowest write took %d ms", w.now-began, sent/1000, longest)
	w.require(w.Coverage["view left"] == views, "overload: a correct primary was replaced at %d Mbit/s and %d ms per MB", mbit, millisPerMB)
	w.require(sent > change.copies*stored, "the change ended after only %d bytes", sent)
	w.require(sent < change.copies*stored*5/4+1<<20, "overload: %d bytes were sent for %d copies of %d", sent, change.copies, stored)
	w.require(longest < second+4*millisPerMB, "overload: a write took %d ms", longest)
}

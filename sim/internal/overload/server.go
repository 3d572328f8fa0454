package overload

import (
	"cmp"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/flow"
)

const (
	defaultMaxLinks = 5205
	// listenBacklog is how many connections Linux completes before the node has accepted them.
	listenBacklog = 4096
	// handshakeTimeout is how long either end waits for the other's next step.
	handshakeTimeout = 5 * time.Second
	// inboxBytes and socketFrames are what a node queues of one key, and a host for one connection.
	inboxBytes   = 8 << 20
	socketFrames = 1 << 16
)

// server drives a node's real Acceptor, as package transport does.
type server struct {
	node      *node
	acceptor  *admission.Acceptor[*connection]
	backlog   flow.FIFO[*connection] // of the listener
	accepting bool
	postponed int           // connections that wait for their seats
	all       []*connection // that it has ever had
	turnAt    time.Time     // for which a timer is set
}

// connection is one attempt of a link, and then carries its frames.
type connection struct {
	*link
	node     *node
	admitted *admission.Conn[*connection]
	claim    admission.Claim
	queued   bool // for its turn
	closed   bool // by the node
	used     bool // it has brought a frame

	socket    flow.FIFO[frame] // arrived, and not yet read
	line      *admission.Line[frame]
	admission admission.Connection
	wasteful  bool // it has had that rank
}

func (s *server) start(n *node) {
	plenty := func(int) bool { return true }
	runQueue := func() admission.RunQueue { return n.runQueue }
	s.node = n
	s.acceptor = admission.NewAcceptor(admission.AcceptorOptions[*connection]{
		MaxLinks: cmp.Or(n.w.MaxLinks, defaultMaxLinks), UnprovenFiles: plenty, LinkFiles: plenty,
		Protected: isReplica, Retired: func(admission.Key) bool { return false },
		Delay: func() time.Duration {
			return n.measured.Current(n.Now(), s.acceptor.Occupancy().Links, !n.Now().Before(n.quietAt), runQueue)
		},
		Decided: func(c *connection) { s.run(c.begin) },
	})
}

// run is cpu.run for a task that calls the Acceptor.
func (s *server) run(task func()) {
	s.node.run(func() {
		task()
		if at, ok := s.acceptor.NextTurn(); ok && !at.Equal(s.turnAt) {
			s.turnAt = at
			s.node.w.at(at.Sub(timeAt(0)), func() {
				if s.turnAt.Equal(at) {
					s.turnAt = time.Time{}
					s.run(func() { s.acceptor.Dispatch(s.node.Now()) })
				}
			})
		}
	})
}

// listen reports whether the kernel has room for a new connection.
func (s *server) listen(c *connection) bool {
	if s.backlog.Len() >= listenBacklog {
		return false
	}
	c.node, s.all = s.node, append(s.all, c)
	s.backlog.Push(c)
	if !s.accepting {
		s.accepting = true
		s.run(s.accept)
	}
	return true
}

// accept takes connections until it must pause, or until its goroutine is preempted.
func (s *server) accept() {
	n, pause := s.node, time.Duration(0)
	for s.backlog.Len() > 0 && pause == 0 && n.clock < n.w.now+tick {
		c := s.backlog.Pop()
		n.spend(acceptTime)
		var crowding admission.Crowding[*connection]
		c.admitted, crowding = s.acceptor.Accept(c, c.host.network, n.Now())
		pause = crowding.Pause
		for _, other := range crowding.Evicted {
			other.Socket.close(other.Phase() == admission.Silent)
		}
		if c.host.Attack == SlowLoris {
			n.w.after(handshakeTimeout, func() { s.run(func() { c.close(false) }) })
		} else {
			n.w.at(c.connectedAt+n.w.Delay, func() { s.run(c.hello) })
		}
	}
	s.accepting = s.backlog.Len() > 0 || pause > 0
	if s.accepting {
		n.w.at(n.clock+pause, func() { s.run(s.accept) })
	}
}

// reset breaks all connections of a killed node.
func (s *server) reset() {
	for _, c := range slices.DeleteFunc(s.all, func(c *connection) bool { return c.closed }) {
		c.closed = true
		s.node.w.after(s.node.w.Delay, func() { c.ended(c, false) })
	}
}

func (c *connection) hello() {
	n := c.node
	if c.closed {
		return
	}
	n.spend(helloTime)
	if n.id == replaced && c.epoch != n.epoch { // it wants another key
		c.redial.Refused()
		c.close(false)
		return
	}
	c.queued = true
	if !n.server.acceptor.Hello(c.admitted, c.claim, n.Now()) {
		c.close(true)
		return
	}
	n.w.after(admission.HandshakeWait, func() {
		if c.queued {
			n.server.run(c.begin)
		}
	})
}

func (c *connection) begin() {
	n := c.node
	if !c.queued {
		return
	}
	c.queued = false
	if n.server.acceptor.Begin(c.admitted, c.left(), n.Now()) != admission.Admitted {
		c.close(true)
		return
	}
	c.host.result.Handshakes++
	n.spend(offerTime)
	n.w.at(n.clock+n.w.Delay, func() { c.expect(c) })
	n.w.at(n.clock+2*n.w.Delay, func() { n.server.run(c.prove) })
}

func (c *connection) prove() {
	n := c.node
	n.spend(proofTime)
	if c.closed || c.left() || c.host.Attack == Strangers {
		c.close(false)
		return
	}
	c.awaitSeat(n.clock + admission.HandshakeWait)
}

func (c *connection) awaitSeat(until time.Duration) {
	n := c.node
	if c.closed {
		return
	}
	if n.server.acceptor.Postpones(c.admitted, c.host.key) && n.clock < until {
		n.server.postponed++
		n.w.at(n.clock+admission.Tick, func() {
			n.server.run(func() {
				n.server.postponed--
				c.awaitSeat(until)
			})
		})
		return
	}
	verdict, evicted := n.server.acceptor.Seat(c.admitted, c.host.key, n.Now())
	for _, other := range evicted {
		other.Socket.host.result.Displaced++
		other.Socket.close(false)
	}
	if verdict != admission.Admitted {
		c.redial.Refused()
		c.close(true)
		return
	}
	c.line = n.queue.Open(c.host.key)
	n.w.at(n.clock+n.w.Delay, func() { c.greeted(c) })
}

// left reports whether the host has given the connection up.
func (c *connection) left() bool { return c.current != c }

// close is how the node ends a connection. busy says that it tells the host so.
func (c *connection) close(busy bool) {
	n := c.node
	if c.closed {
		return
	}
	c.closed, c.queued = true, false
	n.spend(acceptTime)
	n.server.acceptor.Close(c.admitted, c.used, n.Now())
	if c.line != nil {
		n.queue.Close(c.line)
	}
	if busy {
		c.host.result.TurnedAway++
	}
	n.w.at(n.clock+n.w.Delay, func() { c.ended(c, busy) })
}

func (c *connection) arrive(f frame) {
	if c.socket.Len() < socketFrames {
		c.used = true
		c.socket.Push(f)
		c.read()
	}
}

// read moves frames from the socket into the node's queue, as far as that has room.
func (c *connection) read() {
	for c.socket.Len() > 0 && !c.closed && !c.line.Full() && (c.line.Len() == 0 || c.line.KeyBytes() < inboxBytes) {
		c.node.queue.Push(c.line, c.socket.Pop())
		c.node.wake(0)
	}
}

package transport

import (
	"errors"
	"net/netip"
	"time"
)

const (
	// A server may always have minUnproven connections that have not proven an allowed key,
	// and up to maxUnproven while its links leave room.
	minUnproven = 256
	maxUnproven = 2048

	// crowdPause is what a server waits for each connection that it accepts while so many have
	// proven nothing that each costs another its place. The others wait in the system's
	// queue, where they cost nothing: 2500 of them for no longer than a dialer does.
	crowdPause = 2 * time.Millisecond

	// floodBatch is how many connections a flooded server accepts between two pauses. Waking up
	// for each would cost more than the connection, and late timers would slow down the queue.
	floodBatch = 32

	// helloPatience is how long a connection from a flooding network may have been silent in the
	// kernel's queue before its hello is whole. An accepted one keeps its place for as long.
	helloPatience = minUnproven * crowdPause
)

// A screened listener returns these for a connection that it has closed.
var (
	errStalled = errors.New("no TLS hello from a network with too many connections")
	errReset   = errors.New("connection reset before it was accepted")
)

// busyAlert is the record that crypto/tls sends when Server.greet refuses: a fatal internal_error.
var busyAlert = []byte{21, 3, 3, 0, 2, 2, 80}

// sayBusy tells the dialer of a connection whose hello has not arrived why that is closed. It does not block.
func (s *socket) sayBusy() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.raw != nil {
		_, _ = s.raw.write(busyAlert) // it is closed in any case
	}
}

// flood paces the accept loop while each new connection costs one its place. Only that loop uses it.
type flood struct {
	from   netip.Prefix // the network that last lost a connection
	closed int          // connections since the last pause
}

// pause counts a closed connection, and returns how long to wait if that completes a batch.
func (f *flood) pause(batch int) (pause time.Duration) {
	f.closed++
	if f.closed >= batch {
		pause, f.closed = time.Duration(f.closed)*crowdPause, 0
	}
	return pause
}

// batchSize scales floodBatch to the unproven connections that there are descriptors for.
// The caller holds s.mu.
func (s *Server) batchSize() int {
	return max(1, min(len(s.unproven.list), minUnproven)*floodBatch/minUnproven)
}

// surplusUnproven removes the unproven connections that are too many, and returns the last of them.
// It spares the newest batch, whose hellos may not have been read yet. The caller holds s.mu.
func (s *Server) surplusUnproven() (out []eviction, last *applicant) {
	limit := min(max(s.options.MaxLinks-s.links.count, minUnproven), maxUnproven)
	for len(s.unproven.list) > limit || !s.unprovenFiles.Use(len(s.unproven.list)) {
		last = s.unproven.crowding(s.batchSize())
		s.prove(last.conn)
		if last.phase == waiting {
			last.queues.withdraw(last.turn) // its own goroutine tells the dialer why, and closes it
			continue
		}
		if last.phase == silent {
			last.wire.sayBusy()
		}
		out = append(out, eviction{last.conn, TooManyConnections, Key{}, "too many unauthenticated connections; closing one from the busiest address"})
	}
	return out, last
}

package transport

import (
	"errors"
	"net/netip"
	"time"
)

const (
	// floodBatch is how many connections a flooded server accepts between two pauses. Waking up
	// for each would cost more than the connection, and late timers would slow down the queue.
	floodBatch = 32

	// helloPatience is how long a connection from a flooding network may have been silent in the
	// kernel's queue before its hello is whole. An accepted one keeps its place for as long.
	helloPatience = maxUnproven * crowdPause
)

// A screened listener returns these for a connection that it has closed.
var (
	errStalled = errors.New("no TLS hello from a network with too many connections")
	errReset   = errors.New("connection reset before it was accepted")
)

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
func (s *Server) batchSize() int { return max(1, len(s.unproven)*floodBatch/maxUnproven) }

// surplusUnproven removes the unproven connections that are too many. It spares the newest batch,
// whose hellos may not have been read yet. The caller holds s.mu.
func (s *Server) surplusUnproven() (out []eviction) {
	for len(s.unproven) > maxUnproven || !s.unprovenFiles.Use(len(s.unproven)) {
		c := crowding(s.unproven[:len(s.unproven)-s.batchSize()+1])
		s.prove(c)
		out = append(out, eviction{c, TooManyConnections, Key{}, "too many unauthenticated connections; closing the oldest from the busiest address"})
	}
	return out
}

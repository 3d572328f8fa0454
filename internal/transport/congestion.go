package transport

import (
	"cmp"
	"net"
	"time"
)

const (
	// A connection may always have two pieces in flight, and what a path of its length
	// carries at minFlightRate bytes per millisecond. So distant links are left to TCP.
	minFlight     = 2 * (readBuffer + 512)
	minFlightRate = 8 << 10

	// maxQueueing is how long bulk data may make a round trip wait, beyond doubling it.
	maxQueueing = 20 * time.Millisecond

	// The kernel tells of no acknowledgement, so a writer that waits for one polls.
	minPoll, maxPoll = time.Millisecond, 10 * time.Millisecond
)

// path is what the kernel knows of a connection. It is the zero value if that is unknown,
// or if no acknowledgement is due.
type path struct {
	acked    uint64 // bytes since the start
	inFlight int    // bytes written and not acknowledged
	minRTT   time.Duration
}

// flightLimit holds bulk data back while it lengthens the queue of the slowest link on its path.
//
// TCP fills that queue until it overflows. The votes of all the host's connections then
// wait behind it, or are lost and wait for a retransmission timer of 200 ms or more. The limit
// grows by a quarter for each short round trip that it held back, and halves for each long one.
// It grows slowly because a link that is shaped by a token bucket is fast for the first bytes.
type flightLimit struct {
	extra  int // bytes above the path's minimum
	minRTT time.Duration
	trip
}

// trip is the round trip that is being timed.
type trip struct {
	until    uint64 // it ends when so many bytes are acknowledged; 0: none is being timed
	began    time.Time
	lasted   time.Duration // at least; a writer that looks late does not take that for a queue
	heldBack bool
}

// admits reports whether another piece may be written now.
func (f *flightLimit) admits(p path, now time.Time) bool {
	f.minRTT = cmp.Or(p.minRTT, f.minRTT)
	least, long := minFlight+int(f.minRTT.Milliseconds())*minFlightRate, 2*f.minRTT+maxQueueing
	switch {
	case f.until == 0:
	case p.inFlight > 0 && p.acked < f.until:
		f.lasted = now.Sub(f.began)
	case f.lasted > long:
		f.extra, f.trip = max(0, (f.extra-least)/2), trip{}
	case f.heldBack && f.lasted <= long*3/4:
		f.extra, f.trip = min(f.extra+(least+f.extra)/4, maxQueue), trip{}
	default:
		f.trip = trip{}
	}
	if f.until == 0 && p.inFlight+readBuffer > least {
		f.began = now
	}
	if now.Sub(f.began) < minPoll { // the trip covers the whole burst that begins it
		f.until = p.acked + uint64(p.inFlight)
	}
	full := p.inFlight+readBuffer > least+f.extra
	f.heldBack = f.heldBack || full
	return !full
}

// pause returns how long to wait before asking again.
func (f *flightLimit) pause() time.Duration { return min(minPoll+f.lasted/8, maxPoll) }

// advanceBulk writes a piece if the path has room for one, and otherwise waits briefly. It
// reports whether a bulk frame was waiting.
func (c *conn) advanceBulk() (waiting bool, err error) {
	if !c.queue.hasBulk() {
		return false, nil
	}
	if c.flight.admits(c.wire.path(), time.Now()) {
		return c.writeBulk()
	}
	if err := c.out.Flush(); err != nil {
		return true, err
	}
	return true, c.wire.awaitRoom(c.flight.pause())
}

// awaitRoom pauses the writer. That counts as waiting for the network, like a write that blocks.
func (s *socket) awaitRoom(pause time.Duration) error {
	s.meter.block(s.pathDelay())
	defer s.meter.unblock()
	select {
	case <-time.After(pause):
		return nil
	case <-s.gone:
		return net.ErrClosed
	}
}

func (q *queue) hasBulk() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.bulk.frames) > 0
}

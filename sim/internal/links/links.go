package links

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// The constants of package transport.
const (
	pieceBytes = 16 << 10
	maxQueue   = 32 << 20
	slowMicros = 20_000
)

const (
	segmentBytes  = 4 << 10 // that a link carries without interruption
	frameOverhead = 80      // TLS, TCP and IP
)

// Clock is a simulator's virtual time, in microseconds.
type Clock interface {
	Now() int64
	After(delay int64, do func())
}

// Host is one machine's connection to the network.
type Host struct {
	Mbit     int   // per second, in each direction; it may change at any time
	Sent     int64 // bytes that have left
	up, down int64 // when each link is free again
}

// occupy puts bytes on a link, and returns how long it takes until they have passed.
func (h *Host) occupy(free *int64, now int64, bytes int) int64 {
	*free = max(*free, now) + int64(bytes)*8/int64(h.Mbit)
	return *free - now
}

// Conn is one direction of a connection. Set its exported fields before use.
type Conn struct {
	Clock    Clock
	From, To *Host
	// Window is how many segments may be in flight, which is the connection's share of a
	// busy link. From 3 on, it can fill an idle one.
	Window int
	// Arriving is told of each segment of a frame that has been arriving for 20 ms or longer.
	Arriving func(micros int64)

	short, long []*transfer // oldest first
	queued      int         // their bytes, at most maxQueue
	inFlight    int         // segments
}

type transfer struct {
	frame   *wire.Frame
	unsent  int
	began   int64 // when its first segment arrived; 0: none has
	deliver func()
}

// Send queues a frame, and calls deliver once all of it has arrived. It reports false
// if the queue is full.
func (c *Conn) Send(f *wire.Frame, deliver func()) bool {
	size, lane := len(f.Raw()), &c.short
	if size > pieceBytes {
		if lane = &c.long; slices.ContainsFunc(c.long, func(t *transfer) bool { return t.frame == f }) {
			return true
		}
	}
	if c.queued > 0 && c.queued+size > maxQueue {
		return false
	}
	c.queued, *lane = c.queued+size, append(*lane, &transfer{frame: f, unsent: size + frameOverhead, deliver: deliver})
	c.pump()
	return true
}

// Break loses what is queued.
func (c *Conn) Break() { c.short, c.long, c.queued = nil, nil, 0 }

func (c *Conn) pump() {
	for c.inFlight < c.Window && c.queued > 0 {
		lane := &c.short
		if len(c.short) == 0 {
			lane = &c.long
		}
		t := (*lane)[0]
		bytes := min(t.unsent, segmentBytes*max(1, c.From.Mbit/50)) // fewer events on a fast link
		if t.unsent -= bytes; t.unsent == 0 {
			c.queued, *lane = c.queued-len(t.frame.Raw()), (*lane)[1:]
		}
		last := t.unsent == 0
		c.inFlight++
		c.From.Sent += int64(bytes)
		c.Clock.After(c.From.occupy(&c.From.up, c.Clock.Now(), bytes), func() {
			c.Clock.After(c.To.occupy(&c.To.down, c.Clock.Now(), bytes), func() { c.arrive(t, last) })
		})
	}
}

func (c *Conn) arrive(t *transfer, last bool) {
	if now := c.Clock.Now(); t.began == 0 {
		t.began = now
	} else if now-t.began >= slowMicros && c.Arriving != nil {
		c.Arriving(now - t.began)
	}
	if c.inFlight--; last {
		t.deliver()
	}
	c.pump()
}

package transport

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
)

// Traffic is what a link has carried on all its connections, and what waits in it now.
type Traffic struct {
	Out, In       Direction
	Retransmitted uint64 // bytes that TCP has sent again; 0 where the system does not tell
	Dropped       uint64 // frames that a full queue has refused
	Queued        int    // bytes that wait now, with 64 for each frame
}

// Direction is the traffic of a link in one direction.
type Direction struct {
	Bytes uint64 // with those of TLS
	// Busy is the time spent waiting for the network: to take more bytes, or to bring the
	// rest of a frame. A pause between two such waits counts as far as the network's queueing
	// delay explains it. Busy grows about as fast as the clock while the link is saturated.
	Busy time.Duration
	// Wait is the longest time that a frame of the last 5 to 10 s has spent in the send
	// queue, or has taken to arrive. From 20 ms on it includes the delay that queues in the
	// network add to the round trip, where the system tells that.
	Wait time.Duration
}

// Traffic returns the link's counters. Any goroutine may call it, also after Close.
func (l *Link) Traffic() Traffic {
	l.counting.Lock()
	defer l.counting.Unlock()
	c := l.conn.Load()
	if c == nil {
		return l.past
	}
	delay := c.wire.refresh()
	t := c.wire.meter.snapshot()
	t.Queued, t.Dropped, t.Out.Wait = c.queue.traffic()
	for _, d := range []*Direction{&t.Out, &t.In} {
		if d.Wait >= slowFrame { // on a quiet link the delay is stale, or that of delayed acknowledgements
			d.Wait += delay
		}
	}
	return t.after(l.past)
}

// disconnect ends the link's use of a closed connection, and keeps its counters.
func (l *Link) disconnect(c *conn) {
	l.counting.Lock()
	defer l.counting.Unlock()
	t := c.wire.meter.snapshot()
	_, t.Dropped, _ = c.queue.traffic()
	t.In.Wait = 0
	l.past = t.after(l.past)
	l.conn.Store(nil)
}

// after adds the counters of earlier connections.
func (t Traffic) after(past Traffic) Traffic {
	t.Out.Bytes, t.Out.Busy = t.Out.Bytes+past.Out.Bytes, t.Out.Busy+past.Out.Busy
	t.In.Bytes, t.In.Busy = t.In.Bytes+past.In.Bytes, t.In.Busy+past.In.Busy
	t.Retransmitted, t.Dropped = t.Retransmitted+past.Retransmitted, t.Dropped+past.Dropped
	return t
}

// peakPeriod is how long a peak is remembered, at least.
const peakPeriod = 5 * time.Second

// peak is the longest duration of the present period and the one before. Times count from
// the start of the connection.
type peak struct {
	period            time.Duration
	present, previous time.Duration
}

// note records a duration, and returns the peak.
func (p *peak) note(now, took time.Duration) time.Duration {
	switch period := now / peakPeriod; {
	case period == p.period+1:
		*p = peak{period: period, previous: p.present}
	case period > p.period:
		*p = peak{period: period}
	}
	p.present = max(p.present, took)
	return max(p.present, p.previous)
}

// waits times the frames of a queue, whose mutex guards it.
type waits struct {
	born        time.Time
	short, bulk flow.FIFO[time.Duration] // when each frame of a lane was queued
	taken       bool                     // frames are being written,
	oldest      time.Duration            // of which the oldest was queued then
	longest     peak
}

func (w *waits) now() time.Duration { return time.Since(w.born) }

// take moves the first frame of a lane to those that are being written.
func (w *waits) take(lane *flow.FIFO[time.Duration]) {
	if at := lane.Pop(); !w.taken || at < w.oldest {
		w.taken, w.oldest = true, at
	}
}

// written ends the wait of the frames that were taken.
func (w *waits) written() {
	if w.taken {
		now := w.now()
		w.longest.note(now, now-w.oldest)
		w.taken = false
	}
}

// peak includes the frames that still wait.
func (w *waits) peak() time.Duration {
	now := w.now()
	oldest := now
	if w.taken {
		oldest = w.oldest
	}
	for _, lane := range []*flow.FIFO[time.Duration]{&w.short, &w.bulk} {
		if lane.Len() > 0 {
			oldest = min(oldest, lane.Oldest())
		}
	}
	return w.longest.note(now, now-oldest)
}

func (q *queue) traffic() (queued int, dropped uint64, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.cost, q.refused, q.waits.peak()
}

// meter counts the bytes and the waiting of one socket.
type meter struct {
	born           time.Time
	sent, received atomic.Uint64

	mu        sync.Mutex
	counts    Traffic       // the busy times and the retransmissions
	blocked   bool          // the writer waits
	changedAt time.Time     // of blocked
	delay     time.Duration // that queues add to the path's round trip,
	delayAt   time.Time     // as read then
	arrival   peak
}

// block says that the writer begins to wait for the network. What it wrote before has waited
// in the network's queues meanwhile, for up to their delay.
func (m *meter) block(delay time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.counts.Out.Busy += min(now.Sub(m.changedAt), delay)
	m.blocked, m.changedAt = true, now
}

func (m *meter) unblock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.counts.Out.Busy += now.Sub(m.changedAt)
	m.blocked, m.changedAt = false, now
}

// arriving notes more bytes, after a gap, of a frame that has taken some time so far.
func (m *meter) arriving(now time.Time, gap, took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.counts.In.Busy += gap
	m.arrival.note(now.Sub(m.born), took)
}

func (m *meter) snapshot() Traffic {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.counts
	t.Out.Bytes, t.In.Bytes = m.sent.Load(), m.received.Load()
	if t.In.Wait = m.arrival.note(time.Since(m.born), 0); m.blocked {
		t.Out.Busy += time.Since(m.changedAt)
	}
	return t
}

// refresh reads the kernel's figures, and returns the queueing delay of the path.
func (s *socket) refresh() time.Duration {
	if s.raw == nil {
		return 0
	}
	retransmitted, delay := s.raw.pathStats()
	s.meter.mu.Lock()
	defer s.meter.mu.Unlock()
	s.meter.delay, s.meter.delayAt = delay, time.Now()
	s.meter.counts.Retransmitted = max(s.meter.counts.Retransmitted, retransmitted) // a closed socket tells 0
	return delay
}

// pathDelay is refresh, with at most ten system calls a second.
func (s *socket) pathDelay() time.Duration {
	s.meter.mu.Lock()
	delay, at := s.meter.delay, s.meter.delayAt
	s.meter.mu.Unlock()
	if time.Since(at) < 100*time.Millisecond {
		return delay
	}
	return s.refresh()
}

package session

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// spreadOver is how many operations a request has at least before others are left
	// for the next: one huge request at a time would keep replicas idle, and others waiting.
	spreadOver = 256
	// smallBytes is the size up to which a request is cheap to repeat, and may
	// pass large operations that wait for the window.
	smallBytes = 4 << 10
	// bulkWindow is the least window of a bulk session, in bytes.
	bulkWindow = 512 << 10
)

// Bulk makes the session favour throughput over latency: its requests are as large as the limits
// allow, and its window stays at 512 KiB or more. Replicas that lack CPU time answer late and
// unevenly, and smaller requests would only cost them more. The caller bounds what it submits.
func (c *Client) Bulk() {
	c.bulk = true
	c.window.SetFloor(bulkWindow)
}

// fill is how many operations the next request may have.
func (c *Client) fill() int {
	if c.bulk {
		return message.MaxOperations
	}
	return min(max(spreadOver, c.Pending()/c.p.InFlight), message.MaxOperations)
}

// fillBytes is how long the next request may be, unless one operation is longer. Several
// fit into the window, so that the link works while the replicas do.
func (c *Client) fillBytes() int { return min(c.window.Size()/3, message.MaxRequest) }

// mayFly reports whether another request may be sent. Soon after the last one it would
// only make replicas order more and smaller batches, so it waits for an answer, unless
// that takes long, or what waits fills a request of its own.
func (c *Client) mayFly() bool {
	n := len(c.flight)
	return n == 0 || n < c.p.InFlight && (len(c.queue) >= spreadOver || c.now > c.flight[n-1].began+1+min(c.usual/4, c.p.Retry) || c.queueFills())
}

func (c *Client) queueFills() bool { return c.queueHolds(c.fillBytes()) }

func (c *Client) queueHolds(enough int) bool {
	size := 0
	return slices.ContainsFunc(c.queue, func(o operation) bool {
		size += len(o.op)
		return size >= enough
	})
}

// Flush sends the reads that are queued, and packs the other operations into as
// few signed requests as the limits allow. The rest waits here, unsent.
func (c *Client) Flush(out *ClientEffects) {
	c.FlushReads(out)
	if c.backlog.blocked {
		return
	}
	for len(c.queue) > 0 && c.mayNumber() && c.mayFly() {
		first := c.nextOperation()
		if first < 0 {
			break
		}
		end, size := c.pack(first)
		if !c.window.Admits(size) || c.window.InFlight() >= c.p.InFlightSize {
			c.backlog.block()
			break
		}
		if !c.takeTurn(size) {
			c.backlog.block()
			if c.shared.small == 0 {
				c.passLarge(out)
			}
			return
		}
		c.occupy(c.launch(c.queue[first:end], out), size)
		c.queue = slices.Delete(c.queue, first, end)
	}
	c.leaveLine() // it has nothing to send now
	switch {
	case len(c.queue) == 0:
		c.backlog = backlog{}
	case len(c.flight) >= c.p.InFlight:
		c.backlog.block()
	}
	c.passLarge(out)
}

func (c *Client) mayNumber() bool { return !c.ended && c.number < c.acked+64 }

// pack returns where the request ends that begins with an operation of the queue, and its size.
func (c *Client) pack(first int) (end, size int) {
	most, limit := c.fill(), c.fillBytes()
	for end = first; end < len(c.queue) && end-first < most; end++ {
		o := &c.queue[end]
		if end > first && (o.alone || c.queue[first].alone || size+4+len(o.op) > limit) {
			break
		}
		size += 4 + len(o.op)
	}
	return end, size
}

// passLarge sends one small request ahead of the large operations that wait.
func (c *Client) passLarge(out *ClientEffects) {
	if len(c.queue) == 0 || len(c.queue[0].op) <= smallBytes {
		return
	}
	if !c.mayNumber() || slices.ContainsFunc(c.flight, func(f *flight) bool { return f.passing }) {
		return
	}
	var small []operation
	left := smallBytes
	c.queue = slices.DeleteFunc(c.queue, func(o operation) bool {
		fits := !o.alone && 4+len(o.op) <= left
		if fits {
			small, left = append(small, o), left-4-len(o.op)
		}
		return fits
	})
	if small != nil {
		f := c.launch(small, out)
		f.passing = true
		c.occupy(f, smallBytes-left)
	}
}

// launch signs and sends a request.
func (c *Client) launch(operations []operation, out *ClientEffects) *flight {
	ops := make([][]byte, len(operations))
	for i, o := range operations {
		ops[i] = o.op
	}
	c.next()
	q := message.NewUnhashedRequest(c.cfg, c.sign, message.Request{Keyspace: c.keyspace, Session: c.session, Number: c.number, Acked: c.acked}, ops)
	f := &flight{request: q, ops: slices.Clone(operations), sample: c.window.Sent(len(q.Frame().Raw()), len(ops) == 1),
		replies: make([]*message.Reply, len(c.cfg.Members)), results: make([][]byte, len(c.cfg.Members)),
		source: Designated(c.session, c.number, len(c.cfg.Members)), owedAt: c.now,
		began: c.now, gap: min(max(c.p.Retry, 2*c.usual), c.p.RetryMax)} // who is slow gets no more to do
	f.launched.resets = c.recency.resets
	c.flight = append(c.flight, f)
	c.transmit(f, out)
	return f
}

// noteLatency learns from a request that has just been answered.
func (c *Client) noteLatency(f *flight) {
	c.usual = max(c.now-f.began, c.usual-c.usual/4)
	c.least = min(c.now-f.began+1, cmp.Or(c.least, c.now-f.began+1))
	c.timing.noteExecuted(f, c.now)
	c.vacateAnswered(f)
	if !f.passing {
		c.window.Delivered(f.sample, uint64(c.now-f.began))
		c.notePace(f)
		c.quick = quickest(c.quick, c.now-f.began)
	}
}

// quickest follows the lowest of the recent latencies: it falls at once, and rises by a quarter.
func quickest(before, took message.Ticks) message.Ticks {
	return min(took, cmp.Or(before+before/4, took)) + 1
}

// Latency returns how long requests have lately taken, and the least that any has with these members, rounded up.
// Both are 0 before the first answer.
func (c *Client) Latency() (usual, least message.Ticks) { return c.usual, cmp.Or(c.least, c.usual) }

// QueueFull reports whether the queued writes would gain nothing by waiting for more.
func (c *Client) QueueFull() bool { return len(c.queue) >= spreadOver || c.queueHolds(flow.MinWindow) }

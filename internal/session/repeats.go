package session

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A live connection delivers what it has accepted, and a replica keeps a request through view changes. A repeat
// without a sign of loss therefore only adds work for a group that is slow already. When its timer runs out,
// a request goes:
//
//  1. To the replicas that have refused it, or whose connection may have lost it.
//  2. To all after a new route or epoch.
//  3. To all after blindPause, because a full queue may drop a frame silently.
//
// A small request costs little to repeat, so weaker signs suffice for it; see mayBeLost and checkSilence.
// Unless the driver has called RepeatOnLoss, it needs no sign at all.

// RepeatOnLoss makes the session repeat a small request promptly only after a sign of loss, and otherwise
// after 1 s or more, or a quarter of its timeout. The driver must call Reconnected whenever a frame to a replica may have been lost.
func (c *Client) RepeatOnLoss() { c.reportsLoss = true }

func (f *flight) isSmall() bool { return len(f.request.Frame().Raw()) <= smallBytes }

// mayBeLost reports whether there is a reason to repeat a small request to all replicas.
func (c *Client) mayBeLost(f *flight) bool {
	switch {
	case !c.reportsLoss, c.relayed: // a coordinator drops what exceeds its limits
		return true
	case c.now < c.enteredAt: // a member that is still in the previous epoch ignores it
		return true
	default: // one replica has answered, so others lack the request or the route for their replies
		return f.urged || (f.answeredAt != 0 && c.now >= f.answeredAt+c.p.Retry)
	}
}

// checkSilence has one replica sent a request again if the group has stopped answering. Replicas drop their pending
// requests when an epoch ends, and tell only a client that sends something. One request does that for all sessions.
func (c *Client) checkSilence(f *flight) {
	if t := c.timing; c.now >= max(t.checkedAt+t.checkPause, t.repliedAt+c.p.Retry) {
		t.checkedAt, t.checkPause = c.now, flow.Backoff(t.checkPause, 2*c.p.Retry, c.p.RetryMax)
		f.lacking.Add((f.source + f.sent) % len(f.replies))
	}
}

// transmit sends a request to all replicas.
func (c *Client) transmit(f *flight, out *ClientEffects) {
	f.sent++
	c.rearm(f)
	f.lacking, f.blindAt = 0, c.now+c.blindPause(f)
	q := f.request
	if f.without != nil && f.sent%2 == f.odd {
		q = f.without
	}
	out.Sends = append(out.Sends, message.Send{To: message.ToAll, Frame: q.Frame()})
}

func (c *Client) rearm(f *flight) {
	jitter := message.Ticks(f.request.Number*7919%5) * f.gap / 16
	f.retryAt = c.now + f.gap + jitter
	if f.urged {
		f.retryAt = max(f.retryAt, c.now+c.replyDelay(f))
	}
	f.gap = flow.Backoff(f.gap, c.p.Retry, c.p.RetryMax)
}

// blindPause is how long a request waits before it is repeated without a sign of loss.
func (c *Client) blindPause(f *flight) message.Ticks {
	pause := max(10*c.p.Retry, 4*c.usual, c.now-f.began)
	if c.reportsLoss && f.isSmall() {
		pause = min(pause, 2*c.p.RetryMax)
		for i := range f.ops { // the renewal of a short lease must get several chances
			if o := &f.ops[i]; o.token != 0 {
				pause = min(pause, max((o.deadline-min(o.queued, o.deadline))/4, c.p.Retry))
			}
		}
	}
	return pause + c.transit()
}

// retransmit repeats a request whose timer has run out. If only its result is missing, and that or the
// request is long, it goes to one replica that has executed it.
func (c *Client) retransmit(f *flight, out *ClientEffects) {
	longResult := f.urged && (c.downloads.long() || c.senders[f.source].inflow.Slow(uint64(c.now)))
	toAll := c.now >= f.blindAt || (f.isSmall() && c.mayBeLost(f))
	if (toAll && !longResult) || f.without != nil {
		c.transmit(f, out)
		return
	}
	if f.isSmall() && !f.urged && f.lacking == 0 {
		c.checkSilence(f)
	}
	for i := range f.replies {
		if id := (f.sent + i) % len(f.replies); f.urged && f.replies[id] != nil && f.replies[id].Status == message.Done {
			f.lacking.Add(id)
			f.source, f.owedAt = id, c.now
			break
		}
	}
	for id := range f.replies {
		if f.lacking.Has(id) {
			out.Sends = append(out.Sends, message.Send{To: id, Frame: f.request.Frame()})
		}
	}
	if f.lacking != 0 {
		f.sent, f.lacking = f.sent+1, 0
		c.rearm(f)
	} else {
		f.retryAt = c.now + c.p.Retry
	}
}

// Reconnected says that frames to a replica may have been lost. It gets the requests in
// flight again when their timers run out.
func (c *Client) Reconnected(replica int) {
	c.senders[replica].stopwatch = stopwatch{} // an outage is no latency
	for _, f := range c.flight {
		f.lacking.Add(replica)
		awaitsOther := f.urged && f.source != replica // whose time for the result must not be cut short
		if c.reportsLoss && !awaitsOther {            // it may have backed off during the outage
			f.retryAt = min(f.retryAt, c.now+c.p.Retry)
		}
	}
}

package session

import "github.com/tagma-db/tagma/internal/pbft/message"

// readClock is what the timers of a session's reads depend on in one tick.
type readClock struct {
	latency message.Ticks
	silence message.Ticks // for which the group, or the oldest read, has been without a quorum of answers
	newest  uint64        // the nonce of the last question that lacks them
}

func (c *Client) newReadClock() (k readClock) {
	for _, d := range c.reads {
		if d.answerCount() < c.cfg.Size().Quorum() {
			k.silence, k.newest = max(k.silence, c.now-d.asked), d.nonce
		}
	}
	if since := c.timing.silentAt; since != 0 && since < c.now {
		k.silence = max(k.silence, c.now-since)
	}
	if len(c.reads) > 0 {
		k.latency = c.latency()
	}
	return k
}

// mayBeOnItsWay reports whether a read has waited for less than so many latencies. It keeps half
// of its time for another attempt.
func (c *Client) mayBeOnItsWay(d *reading, k readClock, latencies message.Ticks) bool {
	return c.now-d.asked < min(latencies*k.latency, (d.deadline-d.asked)/2)
}

// retryRead goes on with a read whose timer has run out.
func (c *Client) retryRead(d *reading, k readClock, out *ClientEffects) {
	answered := d.answerCount() >= c.cfg.Size().Quorum()
	switch {
	case c.fixedTimers && (d.again || d.expectsLong || d.frame == nil || answered):
		c.askAgain(d)
	case c.fixedTimers && !d.retransmitted:
		c.retransmitRead(d, out)
		d.retryAt = c.now + overdueFactor*c.p.Retry
	case c.fixedTimers, c.relayed:
		c.orderRead(d)
	case d.frame == nil: // a change of members is no reason to order it
		d.again = true
		c.requeue(d)
	case d.indexing.point.Long && !d.again && d.state == readAsked && d.answerCount() < c.cfg.Size().Weak():
		c.awaitWorkers(d, out)
	case answered, d.state == readAwaitingResult, d.expectsLong && !d.again:
		c.askAgain(d)
	default:
		c.retryUnanswered(d, k, out)
	}
}

// retryUnanswered handles a read that fewer than a quorum have answered. If they are only slow,
// any further message makes them slower, so it needs a sign that it will help.
func (c *Client) retryUnanswered(d *reading, k readClock, out *ClientEffects) {
	if d.orderAt == 0 {
		if d.orderAt = c.now; !d.again { // the answers may have arrived while this process was stalled
			d.orderAt += overdueFactor * c.p.Retry
		}
	}
	held := c.isHeld(d)
	d.turnedAway = d.turnedAway || held
	if !held && !d.indexing.long && c.now >= d.orderAt && !c.mayBeOnItsWay(d, k, orderFactor) && (c.timing.executed > d.asked || c.probe(k)) {
		c.orderRead(d)
		return
	}
	if c.now >= d.repeatAt && (d.justRepeated(out) || c.isLost(d) || c.repeatBlindly(d, k)) {
		c.retransmitRead(d, out)
		pause := min(max(overdueFactor*c.p.Retry, c.now-d.asked), c.p.RetryMax)
		if d.expectsLong {
			pause = max(pause, pageRetries*c.p.Retry)
		}
		d.repeatAt = c.now + max(pause, repeatFactor*k.latency)
	}
}

// probe reports whether a read may be ordered on trial. One request at a time is enough to make
// a group change its view or catch up, and to show whether ordering is quicker than reading.
func (c *Client) probe(k readClock) bool {
	if c.now < c.timing.probeAt || len(c.flight) > 0 {
		return false
	}
	c.timing.probeAt = c.now + max(c.p.RetryMax, orderFactor*k.latency)
	return true
}

// isLost reports whether the replicas that a read needs have lost its question. They answer in
// order, so an answer to a later one shows that.
func (c *Client) isLost(d *reading) bool {
	lost := 0
	for id, a := range d.answers {
		if a == nil && c.heard[id] > d.nonce-c.nonces() {
			lost++
		}
	}
	return lost+d.answerCount() >= c.cfg.Size().Quorum()
}

// repeatBlindly reports whether a question is to be repeated without a sign of loss. Only a
// session's newest is, since its answers give that sign for the others. The longer the group
// is silent, the older the question must be, and the fewer of all sessions' are repeated.
func (c *Client) repeatBlindly(d *reading, k readClock) bool {
	silence := min(k.silence, c.p.RetryMax)
	if d.nonce != k.newest || 2*(c.now-d.asked) < silence || c.now < c.timing.repeatAt {
		return false
	}
	c.timing.repeatAt = c.now + silence/4
	return true
}

// justRepeated reports whether the last frame is a read's question, which reads may share.
func (d *reading) justRepeated(out *ClientEffects) bool {
	n := len(out.Sends)
	return n > 0 && out.Sends[n-1].Frame == d.frame
}

// retransmitRead keeps the nonce, so that answers still count that are only late because
// the replicas are far away. All of them were computed after the read began.
func (c *Client) retransmitRead(d *reading, out *ClientEffects) {
	if !d.justRepeated(out) {
		out.Sends = append(out.Sends, message.Send{To: message.ToAll, Frame: d.frame})
	}
	d.retransmitted = true
}

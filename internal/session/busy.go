package session

import "github.com/tagma-db/tagma/internal/pbft/message"

// A read that finds the replicas busy must not be ordered. All replicas would then run it in their consensus
// loops, ahead of everybody's writes, which costs more than the turn that it did not get. So it waits,
// and fails at its deadline:
//
//  1. While the read waits for its client's share, the nodes say so, and the client leaves it there.
//  2. If f+1 replicas turn an indexed read away, or fewer than q run a long one in time, the client pauses.
//     Each pause is twice as long as the last, up to ClientParams.RetryMax.
//  3. After a pause the read starts again with a short question, because the slots that the replicas have
//     claimed may have left the past that they know.
//
// For example, two replicas of four have no room for a count, and one is silent. The client asks again after
// 100 ms, and then after 200 ms. If only a liar claims to be busy, the other three answer, and nothing waits.
// Only a read that meets locks, or that no worker may run, is still ordered.

const (
	heldTicks = 500  // for which a node's notice that it holds a read back counts
	pastSlots = 1024 // that a replica can read back at least, if nothing else is in the way
)

// backoff is what an indexed read knows of the replicas' load.
type backoff struct {
	pause    message.Ticks // the next one; 0: it has had no setback
	resumeAt message.Ticks // of the present pause; 0: there is none
}

// isHeld reports whether a read probably waits for its client's share. f+1 nodes must have held back some
// read of late, since a liar may say anything, and one of them must still owe its answer.
func (c *Client) isHeld(d *reading) bool {
	holders, awaited := 0, false
	for id, r := range c.timing.replicas {
		if c.now < r.heldUntil {
			holders, awaited = holders+1, awaited || d.answers[id] == nil
		}
	}
	return awaited && holders >= c.cfg.Size().Weak()
}

// lacksOnlyResult reports whether f+1 answers to the present question vouch for the agreed digest.
func (c *Client) lacksOnlyResult(d *reading) bool {
	return d.hasVote(func(a *readVote) bool {
		return a.Kind == message.ReadRows && a.Digest == d.agreed && c.isVouchedFor(d, a)
	})
}

// foundBusy reports whether a question has failed because a correct replica had no time for it.
func (c *Client) foundBusy(d *reading, v indexedVotes) bool {
	switch size := c.cfg.Size(); {
	case v.missed >= size.Weak(), v.refused >= size.Weak():
		return false
	case d.indexing.long:
		return v.answered-v.busy < size.Quorum()
	default:
		return v.busy >= size.Weak()
	}
}

// retryIndexed is askAgain for an indexed read.
func (c *Client) retryIndexed(d *reading) {
	switch v := c.countIndexed(d); {
	case c.lacksOnlyResult(d) && !d.indexing.query: // whose next result may be another
		if d.source != message.FullFromAll {
			c.avoidSource(d)
		}
		c.backOff(d)
	case c.foundBusy(d, v):
		d.turnedAway = d.turnedAway || v.busy >= c.cfg.Size().Weak()
		if d.turnedAway && d.indexing.long {
			d.indexing.pause = max(d.indexing.pause, c.p.Retry)
		}
		c.backOff(d)
	default:
		c.nextRound(d)
	}
}

// backOff asks again after the read's next pause, without counting the question towards its order.
func (c *Client) backOff(d *reading) {
	x := &d.indexing
	if x.pause > 0 {
		jitter := message.Ticks(d.nonce) % (x.pause/2 + 1) // nonces begin at random
		x.resumeAt, x.point.Long = c.now+x.pause-jitter, x.point.Long && d.continues
	}
	x.pause, x.rounds, d.again = min(max(2*x.pause, 1), c.p.RetryMax), 0, true
	c.requeue(d)
}

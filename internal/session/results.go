package session

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// sender is what a client knows of one replica as the source of long results.
type sender struct {
	claim  claim
	inflow flow.Inflow
	silent bool // it owed a result, and has not replied since

	stopwatch stopwatch
}

// tardyTicks is for how long a replica that did not send a result in time sends none.
const tardyTicks = 100

// trickleTicks is for how long a replica that has trickled a result is not asked for another.
const trickleTicks = 30 * tardyTicks

// Arriving says that bytes have come from a replica of a frame that has been arriving for
// so many ticks. Results that it owes are then not asked of others.
func (c *Client) Arriving(replica int, took message.Ticks) {
	c.senders[replica].inflow.Observe(uint64(c.now), uint64(took))
}

// noteResult counts a long result as progress: others may be queued behind it.
func (c *Client) noteResult(replica int, result []byte) {
	if len(result) > smallBytes {
		c.Arriving(replica, 0)
	}
}

// paceAnswer times an answer that a read needed from this very replica.
func (c *Client) paceAnswer(from int, d *reading, size int) {
	if from == d.source && size > message.ShortResult || d.page && d.first.replicas.Has(from) {
		c.timing.answers[from].Delivered(uint64(c.now), size, uint64(c.now-d.asked))
	}
}

// paceReply times a result that only this replica was to send.
func (c *Client) paceReply(from int, f *flight, size int) {
	if from != f.source || size <= message.ShortResult {
		return
	}
	var took message.Ticks
	if f.urged {
		took = c.now - max(f.urgedAt, f.owedAt)
	}
	c.timing.replies[from].Delivered(uint64(c.now), size, uint64(took))
}

// isSlow reports whether a replica has lately been far slower than others, even if it ended in time.
func (c *Client) isSlow(replica int, paces flow.Paces) bool {
	return !c.fixedTimers && paces.Slow(replica, uint64(c.now), c.cfg.Size().Weak())
}

// resultArriving reports whether a result that a replica owes since some tick may be on its
// way. The replica gets half the time to the deadline, so that others can step in. It gets
// more only if they could do no better.
func (c *Client) resultArriving(replica int, since, deadline message.Ticks) bool {
	if !c.senders[replica].inflow.Expects(uint64(c.now), uint64(since), message.MaxResult) {
		return false
	}
	if c.now < deadline && 2*(c.now-since) < deadline-since {
		return true
	}
	c.timing.replicas[replica].avoid = c.now + trickleTicks
	return c.congested((c.now-since)/4) || c.now < deadline && (c.relayed || deadline-c.now <= c.downloads.usual)
}

// congested reports whether frames of f+1 replicas have lately taken so many ticks. One of
// them is correct, so the client's own link is full.
func (c *Client) congested(took message.Ticks) bool {
	slow := 0
	for i := range c.senders {
		if c.senders[i].inflow.Skew(uint64(c.now), message.MaxResult) > 2*uint64(took) {
			slow++
		}
	}
	return slow >= c.cfg.Size().Weak() && !c.relayed
}

// resultDelay is how long after a quorum's digests the result itself may begin to arrive.
func (c *Client) resultDelay() message.Ticks {
	if c.downloads.long() {
		return 3 * c.p.Retry
	}
	return c.p.Retry / 3
}

// replyDelay is resultDelay for a request. A coordinator passes on nothing of a result until
// it has all of it.
func (c *Client) replyDelay(f *flight) message.Ticks {
	if c.relayed {
		return min(relayTicks, (max(f.deadline(), c.now)-c.now)/2)
	}
	return c.resultDelay()
}

// urge notes that a request's digest is decided, and only its result is missing.
func (c *Client) urge(f *flight) {
	c.vacateAnswered(f)
	f.urged, f.urgedAt, f.dueAt = true, c.now, c.now+c.replyDelay(f)
	if f.retryAt = f.dueAt; c.senders[f.source].silent {
		f.retryAt = c.now + c.p.Retry/3
	}
}

// blame has others send results in place of a replica that did not. Through a coordinator
// it takes longer to find that out, so the effect lasts longer.
func (c *Client) blame(replica int) {
	wait := message.Ticks(tardyTicks)
	if c.relayed && !c.senders[replica].silent {
		wait = trickleTicks
	}
	c.tardy[replica], c.senders[replica].silent = max(c.tardy[replica], c.now+wait), true
}

// deadline returns the latest deadline of a request's operations.
func (f *flight) deadline() (latest message.Ticks) {
	for _, o := range f.ops {
		latest = max(latest, o.deadline)
	}
	return latest
}

// replyArriving is resultArriving for the replica that owes a request's result.
func (c *Client) replyArriving(f *flight) bool {
	return c.resultArriving(f.source, f.owedAt, f.deadline())
}

// answerArriving is resultArriving for the replicas that a read has asked for its result.
func (c *Client) answerArriving(d *reading) bool {
	for id, a := range d.answers {
		if a == nil && (d.source == id || d.source == message.FullFromAll) && c.resultArriving(id, d.asked, d.deadline) {
			return true
		}
	}
	return false
}

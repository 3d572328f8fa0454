package session

import (
	"github.com/tagma-db/tagma/internal/flow"
	"github.com/tagma-db/tagma/pbft/internal/message"
)

// sender is what a client knows of one replica as the source of long results.
type sender struct {
	inflow flow.Inflow
	avoid  message.Ticks // until then others are asked for the results of reads
}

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

// resultArriving reports whether a result that a replica owes since some tick may be on its
// way. The replica gets at most half the time to the deadline, so that others can step in.
func (c *Client) resultArriving(replica int, since, deadline message.Ticks) bool {
	s := &c.senders[replica]
	if !s.inflow.Expects(uint64(c.now), uint64(since), message.MaxResult) {
		return false
	}
	if 2*c.now < since+deadline {
		return true
	}
	s.avoid = c.now + trickleTicks
	return false
}

// answerArriving is resultArriving for the replicas that a read has asked for its result.
func (c *Client) answerArriving(d *reading) bool {
	for id, a := range d.answers {
		if a == nil && (d.teller == id || d.teller == message.FullFromAll) && c.resultArriving(id, d.asked, d.deadline) {
			return true
		}
	}
	return false
}

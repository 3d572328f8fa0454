package session

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// abandoned is a request whose callers have all timed out. Its bytes may still be on their way,
// so they stay in the window for a while. Otherwise every timeout would let more be sent, which
// would then time out too.
type abandoned struct {
	*flight
	answered quorum.Set
	until    message.Ticks // when it is taken to be lost
}

func (c *Client) abandon(f *flight) {
	c.finish(f)
	if until := f.began + max(10*c.p.Retry, 4*c.usual) + c.transit(); until > c.now {
		c.abandoned = append(c.abandoned, &abandoned{flight: f, until: until})
	} else {
		c.release(f)
	}
}

// answerAbandoned notes a late reply. After f+1 of them, the request has arrived.
func (c *Client) answerAbandoned(from int, number uint64) {
	c.forgetAbandoned(func(a *abandoned) bool {
		if a.request.Number != number {
			return false
		}
		if a.answered.Add(from); a.answered.Len() < c.cfg.Size().Weak() {
			return false
		}
		c.noteLatency(a.flight)
		return true
	})
}

func (c *Client) forgetAbandoned(over func(*abandoned) bool) {
	c.abandoned = slices.DeleteFunc(c.abandoned, func(a *abandoned) bool {
		if !over(a) {
			return false
		}
		c.release(a.flight)
		c.backlog.blocked = false
		return true
	})
}

package multihost

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	tickMillis = 10
	second     = message.Ticks(1000 / tickMillis)
	never      = ^message.Ticks(0)
)

// clock is the time of the current round, and when the control plane must run next.
type clock struct {
	now   message.Ticks
	wall  int64 // see Node.setControlTime
	alarm message.Ticks
}

func (c *clock) soon() { c.alarm = 0 }

// reached reports whether a time has come. If not, the control plane runs again then.
func (c *clock) reached(at message.Ticks) bool {
	if at > c.now {
		c.alarm = min(c.alarm, at)
	}
	return at <= c.now
}

// backoff paces a repeated message. The zero value is due at once.
type backoff struct{ next, pause message.Ticks }

// due reports whether to send now. The pause doubles up to longest.
func (b *backoff) due(c *clock, longest message.Ticks) bool {
	if !c.reached(b.next) {
		return false
	}
	b.pause = flow.Backoff(b.pause, second/10, longest)
	b.next = c.now + b.pause
	c.reached(b.next)
	return true
}

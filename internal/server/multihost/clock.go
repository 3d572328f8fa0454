package multihost

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/pbft"
)

const (
	tickMillis = 10
	second     = pbft.Ticks(1000 / tickMillis)
	never      = ^pbft.Ticks(0)
)

// clock is the time of the current round, and when the control plane must run next.
type clock struct {
	now   pbft.Ticks
	wall  int64 // see Node.setControlTime
	alarm pbft.Ticks
}

func (c *clock) soon() { c.alarm = 0 }

// reached reports whether a time has come. If not, the control plane runs again then.
func (c *clock) reached(at pbft.Ticks) bool {
	if at > c.now {
		c.alarm = min(c.alarm, at)
	}
	return at <= c.now
}

// backoff paces a repeated message. The zero value is due at once.
type backoff struct{ next, pause pbft.Ticks }

// due reports whether to send now. The pause doubles up to longest.
func (b *backoff) due(c *clock, longest pbft.Ticks) bool {
	if !c.reached(b.next) {
		return false
	}
	b.pause = flow.Backoff(b.pause, second/10, longest)
	b.next = c.now + b.pause
	c.reached(b.next)
	return true
}

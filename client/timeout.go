package client

import (
	"context"
	"math"
	"time"

	"github.com/tagma-db/tagma/pbft"
)

// sooner is a context whose deadline is for do alone: it needs no timer.
type sooner struct {
	context.Context
	end time.Time
}

// Deadline implements context.Context.
func (s sooner) Deadline() (time.Time, bool) {
	_, ok := s.Context.Deadline()
	return s.end, ok
}

// Soon is ctx for operations that each take no longer than the client's timeout, whatever the
// deadline of ctx. An operation that waits, unsent, behind others of this client gets the
// timeout anew whenever one of them is answered, up to the deadline of ctx.
func (c *Client) Soon(ctx context.Context) context.Context {
	if s, ok := ctx.(sooner); ok {
		ctx = s.Context
	}
	end, ok := ctx.Deadline()
	if !ok {
		return sooner{Context: ctx}
	} else if time.Until(end) <= c.timeout {
		return ctx
	}
	return sooner{ctx, time.Now().Add(c.timeout)}
}

// deadlines returns a call's deadline and limit.
func (c *Client) deadlines(ctx context.Context) (deadline, limit pbft.Ticks) {
	s, soon := ctx.(sooner)
	if soon {
		ctx = s.Context
	}
	end, given := ctx.Deadline()
	timeout := c.ticksAt(time.Now().Add(c.timeout))
	switch {
	case soon && given:
		return min(timeout, c.ticksAt(end)), c.ticksAt(end)
	case soon:
		return timeout, math.MaxInt64
	case given:
		return c.ticksAt(end), 0
	}
	return timeout, 0
}

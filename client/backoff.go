package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
)

const (
	minBackoff = 2 * time.Millisecond
	maxBackoff = 400 * time.Millisecond
)

// backoff paces the attempts of one call that competes with others. Its delays start at the
// duration of an attempt, which is about how long a competitor holds its locks, and then double.
type backoff struct {
	router   *conn.Router
	end      time.Time // the context's deadline, or else that of the client's timeout
	began    time.Time // of the present attempt
	limit    time.Duration
	attempts int // that have failed
}

func newBackoff(ctx context.Context, c *Client) *backoff {
	b := &backoff{router: c.conn.Router, began: time.Now()}
	var given bool
	if b.end, given = ctx.Deadline(); !given {
		b.end = b.began.Add(b.router.Timeout)
	}
	return b
}

// wait follows a failed attempt, and takes atLeast and a random delay. It reports false if ctx has
// ended, or if the next attempt might be cut off by the deadline and so have an unknown outcome.
func (b *backoff) wait(ctx context.Context, atLeast time.Duration) bool {
	b.attempts++
	took := time.Since(b.began)
	b.limit = min(max(2*b.limit, took, minBackoff), maxBackoff)
	delay := atLeast + b.limit/4 + rand.N(b.limit*3/4)
	if time.Until(b.end) < delay+min(4*took+tick, releaseTime) || !b.router.Pause(ctx, delay) {
		return false
	}
	b.began = time.Now()
	return true
}

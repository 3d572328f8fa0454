package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/flow"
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

// wait follows a failed attempt, and takes a random delay, or atLeast if that is longer: snapshots
// share a turn only if they arrive together. It reports false if ctx has
// ended, or if the next attempt might be cut off by the deadline and so have an unknown outcome.
func (b *backoff) wait(ctx context.Context, atLeast time.Duration) bool {
	b.limit = flow.Backoff(b.limit, max(time.Since(b.began), minBackoff), maxBackoff)
	return b.retryAfter(ctx, max(atLeast, b.limit/4+rand.N(b.limit*3/4)))
}

// waitAging is wait for a race that somebody always wins. It fits a number of attempts into the time
// that is left, because a call that has lost often would otherwise get the fewest chances.
func (b *backoff) waitAging(ctx context.Context, atLeast time.Duration) bool {
	const chances = 56
	if b.limit < maxBackoff || b.attempts >= chances {
		return b.wait(ctx, atLeast)
	}
	mean := min(max(time.Until(b.end)/time.Duration(chances-b.attempts)-time.Since(b.began), minBackoff), maxBackoff/2)
	return b.retryAfter(ctx, max(atLeast, mean/2+rand.N(mean)))
}

// retryAfter is wait with a given delay, which does not lengthen the later ones.
func (b *backoff) retryAfter(ctx context.Context, delay time.Duration) bool {
	b.attempts++
	if time.Until(b.end) < delay+min(4*time.Since(b.began)+tick, releaseTime) || !b.router.Pause(ctx, delay) || ctx.Err() != nil {
		return false
	}
	b.began = time.Now()
	return true
}

package revert

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

const (
	// keysInFlight bounds the present values that are in memory.
	keysInFlight = 128
	// idleRounds is after how many rounds without progress a run gives up. The last two have one key in flight.
	idleRounds = 6

	leastPause, mostPause = 20 * time.Millisecond, time.Second
)

// window is the number of keys that a run works on at once. A run's own writes compete for locks and for the replicas'
// time, so on a busy cluster some run out of time although nobody else writes. The run then goes on with fewer.
type window struct{ keys int }

// each calls do concurrently for 0 to n-1, and repeats the calls that contention has ended without effect.
// No call starts after another error. The window doubles if none had to be repeated.
func (w *window) each(ctx context.Context, n int, do func(i int) error) error {
	pending, done := make([]int, n), make([]bool, n)
	for i := range pending {
		pending[i] = i
	}
	idle := 0
	for round := range async.Attempts(ctx, leastPause, mostPause) {
		failures := make([]error, len(pending))
		err := async.Each(len(pending), w.keys, func(j int) error {
			failures[j] = do(pending[j])
			done[pending[j]] = failures[j] == nil
			return failures[j]
		})
		if err == nil {
			if round == 0 {
				w.keys = min(2*w.keys, keysInFlight)
			}
			return nil
		}
		if j := slices.IndexFunc(failures, func(err error) bool { return err != nil && !isContention(err) }); j >= 0 {
			return failures[j]
		}
		before := len(pending)
		if pending = slices.DeleteFunc(pending, func(i int) bool { return done[i] }); len(pending) < before {
			idle = 0
		} else if idle++; idle == idleRounds {
			return err
		}
		w.keys = max(w.keys/4, 1)
	}
	return ctx.Err()
}

// isContention reports whether a transaction has certainly done nothing, because it met others or came too late.
func isContention(err error) bool {
	return !client.Unknown(err) && (errors.Is(err, client.ErrConflict) || errors.Is(err, kv.CodeDeadline))
}

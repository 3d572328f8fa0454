package async

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tagma-db/tagma/internal/base/flow"
)

// Sleep waits for d, and reports false if ctx ends first or has ended already.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// Attempts numbers the rounds of a retry loop from 0. The first starts at once. The others follow
// pauses that double from least to most. The loop ends if ctx does, but never before the first round.
func Attempts(ctx context.Context, least, most time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		for n, pause := 0, least; yield(n) && Sleep(ctx, pause); n++ {
			pause = flow.Backoff(pause, least, most)
		}
	}
}

// Each calls do for 0 to n-1, with up to atOnce calls at a time. No call starts after one has failed.
// It returns the first error once all calls have ended.
func Each(n, atOnce int, do func(i int) error) error {
	if n == 1 {
		return do(0)
	}
	var calls errgroup.Group
	var next atomic.Int64
	for range min(n, atOnce) {
		calls.Go(func() error {
			for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
				if err := do(int(i)); err != nil {
					next.Store(int64(n))
					return err
				}
			}
			return nil
		})
	}
	return calls.Wait()
}

// Map returns f of each input, with up to atOnce calls at a time.
func Map[In, Out any](inputs []In, atOnce int, f func(In) Out) []Out {
	results := make([]Out, len(inputs))
	_ = Each(len(inputs), atOnce, func(i int) error { // no call fails
		results[i] = f(inputs[i])
		return nil
	})
	return results
}

package remote

import (
	"context"
	"sync"
	"time"
)

// ParallelGroups is how many groups a backup or a restore works on at once. Each needs workcopy.RowsMemory.
const ParallelGroups = 4

// InParallel calls do for 0 to n-1. The first error cancels the other calls, and is returned.
func InParallel(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	return Limited(ctx, ParallelGroups, n, do)
}

// Limited is InParallel with another number of calls at a time.
func Limited(ctx context.Context, atOnce, n int, do func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var calls sync.WaitGroup
	slots := make(chan struct{}, atOnce)
	for i := range n {
		if slots <- struct{}{}; ctx.Err() != nil {
			break
		}
		calls.Go(func() {
			if err := do(ctx, i); err != nil {
				cancel(err)
			}
			<-slots
		})
	}
	calls.Wait()
	return context.Cause(ctx)
}

// Pause waits for a duration, or fails when the context ends.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

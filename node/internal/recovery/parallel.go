package recovery

import (
	"context"
	"sync"
)

// parallelGroups is how many groups a backup works on at once. Each needs rowsMemory.
const parallelGroups = 4

// inParallel calls do for 0 to n-1. The first error cancels the other calls, and is returned.
func inParallel(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	return limited(ctx, parallelGroups, n, do)
}

// limited is inParallel with another number of calls at a time.
func limited(ctx context.Context, atOnce, n int, do func(ctx context.Context, i int) error) error {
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

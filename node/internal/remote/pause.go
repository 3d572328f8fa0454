package remote

import (
	"context"
	"time"
)

// Pause waits for a duration, or fails when the context ends.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

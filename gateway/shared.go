package gateway

import (
	"context"
	"sync"
	"time"
)

// sharedInterval is the least time between two starts of a sharedRead.
const sharedInterval = 100 * time.Millisecond

// sharedRead lets any number of callers share one question to the cluster, so that callers
// without credentials cannot multiply its work. One question is in flight at a time.
type sharedRead[T any] struct {
	ask func(context.Context) (T, error)

	mu     sync.Mutex
	latest *sharedAnswer[T]
}

type sharedAnswer[T any] struct {
	asked time.Time     // may be in the future
	done  chan struct{} // closed when value and err are set
	value T
	err   error
}

// get returns the answer to a question that was asked at most maxAge before the call.
func (s *sharedRead[T]) get(ctx context.Context, maxAge time.Duration) (value T, err error) {
	for since := time.Now().Add(-maxAge); ; {
		a := s.current(since)
		select {
		case <-a.done:
			if !a.asked.Before(since) {
				return a.value, a.err
			}
		case <-ctx.Done():
			return value, ctx.Err()
		}
	}
}

// current returns the latest question, or a new one if that is answered and older than since.
func (s *sharedRead[T]) current(since time.Time) *sharedAnswer[T] {
	s.mu.Lock()
	defer s.mu.Unlock()
	var wait time.Duration
	if a := s.latest; a != nil {
		select {
		case <-a.done:
			if !a.asked.Before(since) {
				return a
			}
		default:
			return a
		}
		wait = max(sharedInterval-time.Since(a.asked), 0)
	}
	a := &sharedAnswer[T]{asked: time.Now().Add(wait), done: make(chan struct{})}
	s.latest = a
	time.AfterFunc(wait, func() {
		a.value, a.err = s.ask(context.Background()) // the client's timeout bounds it
		close(a.done)
	})
	return a
}

package sshagent

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
)

// waiting measures how long the process has waited for signatures. It is global, like the agent.
var waiting stopwatch

type stopwatch struct {
	used atomic.Bool // the process has a Key; all others skip the lock

	mu      sync.Mutex
	pending int           // signatures
	since   time.Time     // when pending last rose from 0
	total   time.Duration // before that
}

func (w *stopwatch) start() (stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending++; w.pending == 1 {
		w.since = time.Now()
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.pending--; w.pending == 0 {
			w.total += time.Since(w.since)
		}
	}
}

// Now reads a monotonic clock that stands still while the process waits for a signature. Timeouts
// of the cluster use it, so that a person at a prompt cannot make a healthy cluster look slow.
func Now() time.Time {
	w := &waiting
	if !w.used.Load() {
		return time.Now()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending > 0 {
		return w.since.Add(-w.total)
	}
	return time.Now().Add(-w.total)
}

// WithTimeout is context.WithTimeout on the clock of [Now], for work that may ask the agent.
func WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if !waiting.used.Load() {
		return context.WithTimeout(parent, timeout)
	}
	c := &pausedContext{Context: parent, end: Now().Add(timeout), done: make(chan struct{})}
	inner, cancel := context.WithCancel(parent)
	go c.expire(inner)
	return c, func() {
		cancel()
		<-c.done
	}
}

// pausedContext has a deadline that moves while the process waits for a signature.
type pausedContext struct {
	context.Context           // the parent
	end             time.Time // on the clock of Now
	done            chan struct{}
	err             error // set before done is closed
}

func (c *pausedContext) expire(cancelled context.Context) {
	const leastPause = 10 * time.Millisecond // so that it does not spin during a prompt
	defer close(c.done)
	for left := c.end.Sub(Now()); left > 0; left = c.end.Sub(Now()) {
		if !async.Sleep(cancelled, max(left, leastPause)) {
			c.err = cancelled.Err()
			return
		}
	}
	c.err = context.DeadlineExceeded
}

func (c *pausedContext) Deadline() (time.Time, bool) {
	own := time.Now().Add(c.end.Sub(Now()))
	if outer, ok := c.Context.Deadline(); ok && outer.Before(own) {
		return outer, true
	}
	return own, true
}

func (c *pausedContext) Done() <-chan struct{} { return c.done }

func (c *pausedContext) Err() error {
	if c.Context.Err() != nil { // expire is about to notice
		<-c.done
	}
	select {
	case <-c.done:
		return c.err
	default:
		return nil
	}
}

package gateway

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tagma-db/tagma/kv"
)

const (
	roundPatience = time.Second // for which a round waits for the one before it
	maxRounds     = 3           // that may fail because of other callers, before a caller reads alone
)

// equalReads lets callers that ask the same at the same time share one read.
//
// A caller cannot take the answer to a read that is under way, because that may lack a write which
// the caller has seen, or predate the loss of its permission. So it joins the next round, which starts when the
// present one has ended. Every read thus begins after all its callers have arrived, and is linearizable for each.
//
// For example, if a thousand clients list a prefix at once, the first reads alone and the others share
// the second read. The zero value is ready for use.
type equalReads[V any] struct {
	mu     sync.Mutex
	newest map[question]*round[V] // one for each question that a call is waiting for
}

// question is all that decides the answer to a read.
type question struct {
	who   login
	table string // its ID and any cursor; empty for the keyspace
	op    string // encoded
}

func questionOf(who login, table string, op kv.Op) question {
	return question{who, table, string(op.Encode())}
}

// round is one read, which its first caller makes.
type round[V any] struct {
	started bool // equalReads.mu guards it

	done  chan struct{} // closed once the rest is set
	value V
	err   error
	valid bool // for the other callers too
}

// do returns the answer of the caller's own read, or if shared is set, that of another's. It must not be modified.
func (e *equalReads[V]) do(ctx context.Context, q question, read func() (V, error)) (value V, shared bool, err error) {
	for range maxRounds {
		r, before := e.join(q)
		if r != before {
			e.lead(ctx, q, r, before, read)
			return r.value, false, r.err
		}
		select {
		case <-r.done:
			if r.valid {
				return r.value, true, r.err
			}
		case <-ctx.Done():
			return value, false, ctx.Err()
		}
	}
	value, err = read()
	return value, false, err
}

// join returns a round that has not started, and the one that was the newest so far, which may be the same or nil.
func (e *equalReads[V]) join(q question) (r, before *round[V]) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if before = e.newest[q]; before != nil && !before.started {
		return before, before
	}
	if e.newest == nil {
		e.newest = map[question]*round[V]{}
	}
	r = &round[V]{started: before == nil, done: make(chan struct{})}
	e.newest[q] = r
	return r, before
}

func (e *equalReads[V]) lead(ctx context.Context, q question, r, before *round[V], read func() (V, error)) {
	if before != nil {
		select {
		case <-before.done:
		case <-time.After(roundPatience):
		case <-ctx.Done():
		}
		e.mu.Lock()
		r.started = true
		e.mu.Unlock()
	}
	r.value, r.err = read()
	r.valid = r.err == nil || !ownFailure(ctx, r.err)
	e.mu.Lock()
	defer e.mu.Unlock()
	if close(r.done); e.newest[q] == r {
		delete(e.newest, q)
	}
}

// ownFailure reports whether a read may have failed because of its caller, who has left or has run out of time or memory.
// The client gives up shortly before a deadline.
func ownFailure(ctx context.Context, err error) bool {
	deadline, limited := ctx.Deadline()
	return ctx.Err() != nil || limited && time.Until(deadline) < time.Second || errors.Is(err, errNoMemory) || errors.Is(err, context.Canceled)
}

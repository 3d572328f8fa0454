package service

// This file is the client's side of lanes.go.

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/flow"
)

const (
	// callTime is how long an operation may wait to run, and how long a call without a deadline keeps trying.
	callTime      = time.Minute
	shortestPause = 5 * time.Millisecond
	longestPause  = time.Second
)

// sender is [client.Client.Do].
type sender func(ctx context.Context, op []byte) (answer []byte, err error)

// caller has one call at a time. Its counter only rises, so it can serve any client and keyspace.
type caller struct {
	id         opID
	skewMillis int64 // of the keyspace that last refused a deadline, from this process's clock
}

// idleCallers has at most as many as the process has had concurrent calls. A sync.Pool would drop
// some, whose slots would stay taken.
var idleCallers callerPool

type callerPool struct {
	mu   sync.Mutex
	idle []*caller // the last is reused first, so that few rows stay alive
}

func (p *callerPool) take() *caller {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return &caller{id: opID{slot: rand.N[uint16](laneSlots), owner: rand.Uint64()}}
	}
	c := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	return c
}

func (p *callerPool) put(c *caller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, c)
}

// callOnce has op run at most once, and returns the handler's answer.
func callOnce(ctx context.Context, send sender, op operation) (answer []byte, err error) {
	c := idleCallers.take()
	defer idleCallers.put(c)
	retries := backoff{start: time.Now()}
	var noSpace error
	for {
		answer, err = c.attempt(ctx, send, op, &retries)
		if errors.Is(err, client.ErrNoSpace) && !client.Unknown(err) && noSpace == nil {
			op.kind, noSpace = opShrinking, err
			continue
		}
		if err != nil || len(answer) == 0 {
			return answer, err
		}
		switch status(answer[0]) {
		case statusLaneTaken:
			c.id.slot = rand.N[uint16](laneSlots)
			err = client.Refuse("give busy programs client keys of their own", "this client key has too many concurrent callers")
		case statusBadTime:
			c.skewMillis = int64(uint64At(answer[1:], 0)) - time.Now().UnixMilli()
			err = client.Refuse("try again", "the call did not reach the replicas in time")
		case statusCancelled:
			err = client.Refuse("try again", "the call timed out, and was cancelled before it ran")
		case statusGrows:
			return answer, adviseOnSpace(noSpace)
		default:
			return answer, nil
		}
		if !retries.wait(ctx) {
			return nil, err
		}
	}
}

// adviseOnSpace replaces the client's advice, which is for the key-value store.
func adviseOnSpace(err error) error {
	cause, _ := advice.Split(err)
	next := "free disk space; see `tagma status`"
	if errors.Is(err, client.ErrQuota) {
		next = "have the operators raise the quota that `tagma keyspace ls` shows"
	}
	return advice.Wrap(err, "call a method that deletes data, or "+next, "%s", cause)
}

// attempt sends op under a new ID, and settles an unknown outcome.
func (c *caller) attempt(ctx context.Context, send sender, op operation, retries *backoff) ([]byte, error) {
	c.id.number++
	c.id.deadline = time.Now().Add(callTime).UnixMilli() + c.skewMillis
	op.id = c.id
	answer, err := send(ctx, op.encode())
	if !client.Unknown(err) {
		return answer, err
	}
	for retries.wait(ctx) {
		answer, failure := send(ctx, operation{kind: opSettle, id: c.id}.encode())
		if failure == nil && len(answer) > 0 && status(answer[0]) != statusForgotten {
			return answer, nil
		}
		if failure == nil || errors.Is(failure, client.ErrClosed) || errors.Is(failure, client.ErrDenied) {
			break
		}
	}
	cause, next := advice.Split(err)
	return nil, advice.Wrap(err, next, "the outcome of %q could not be settled: %s", op.name, cause)
}

// backoff paces the retries of one call.
type backoff struct {
	start time.Time
	pause time.Duration
}

// wait pauses, and reports whether the call has time for another attempt.
func (b *backoff) wait(ctx context.Context) bool {
	if _, bounded := ctx.Deadline(); !bounded && time.Since(b.start) >= callTime {
		return false
	}
	b.pause = flow.Backoff(b.pause, shortestPause, longestPause)
	select {
	case <-time.After(b.pause/2 + rand.N(b.pause/2)):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

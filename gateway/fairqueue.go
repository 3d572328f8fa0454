package gateway

import (
	"context"
	"errors"
	"slices"
	"sync"

	fair "github.com/tagma-db/tagma/internal/base/admission"
)

var errQueueFull = errors.New("the queue is full")

// fairQueue limits how many calls run at once. The others wait for as long as their callers
// do, and take turns by IP address and, within one, by user. A full queue drops the newest
// call of whoever has the most.
type fairQueue struct {
	capacity int

	mu      sync.Mutex
	free    int               // places to run
	waiting lanes[*hostLanes] // by address, with one entry for each call
}

// hostLanes are the waiting calls of one address, by user.
type hostLanes = lanes[*queuedCall]

// lanes has the order in which owners are served, and counts their calls.
type lanes[T any] struct {
	turns fair.Turns[string, T]
	calls fair.Table[string]
}

type queuedCall struct {
	host, user string
	verdict    chan error // capacity 1
}

func newFairQueue(atOnce, capacity int) *fairQueue {
	return &fairQueue{free: atOnce, capacity: capacity}
}

// enter waits for a place, which leave gives up. The error is errQueueFull or that of ctx.
func (q *fairQueue) enter(ctx context.Context, host, user string) (leave func(), err error) {
	call := &queuedCall{host, user, make(chan error, 1)}
	q.add(call)
	select {
	case err := <-call.verdict:
		return q.leave, err
	case <-ctx.Done():
	}
	q.mu.Lock()
	q.drop(call, ctx.Err())
	q.mu.Unlock()
	return q.leave, <-call.verdict
}

func (q *fairQueue) add(call *queuedCall) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.free > 0:
		q.free--
		call.verdict <- nil
	case q.waiting.turns.Len() >= q.capacity && !q.displace(call):
		call.verdict <- errQueueFull
	default:
		users := q.usersOf(call.host)
		users.turns.Push(call.user, call)
		q.waiting.turns.Push(call.host, users)
		q.count(call, users, 1)
	}
}

func (q *fairQueue) leave() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting.turns.Len() == 0 {
		q.free++
		return
	}
	users := q.waiting.turns.Pop()
	call := users.turns.Pop()
	q.count(call, users, -1)
	call.verdict <- nil
}

// displace makes room for a call at the expense of another address, or else of another user at its own.
func (q *fairQueue) displace(call *queuedCall) bool {
	host, ok := q.waiting.calls.Victim(call.host, 1)
	if !ok {
		host = call.host
		_, ok = q.usersOf(host).calls.Victim(call.user, 1)
	}
	if ok {
		users := q.usersOf(host)
		calls := users.turns.Of(users.calls.Heaviest())
		q.drop(calls[len(calls)-1], errQueueFull)
	}
	return ok
}

// drop ends a call without a turn, unless it has ended already.
func (q *fairQueue) drop(call *queuedCall, verdict error) {
	users := q.usersOf(call.host)
	if at := slices.Index(users.turns.Of(call.user), call); at >= 0 {
		users.turns.Remove(call.user, at)
		q.waiting.turns.Remove(call.host, 0)
		q.count(call, users, -1)
		call.verdict <- verdict
	}
}

func (q *fairQueue) usersOf(host string) *hostLanes {
	if entries := q.waiting.turns.Of(host); len(entries) > 0 {
		return entries[0]
	}
	return new(hostLanes)
}

func (q *fairQueue) count(call *queuedCall, users *hostLanes, calls int) {
	q.waiting.calls.Add(call.host, calls)
	users.calls.Add(call.user, calls)
}

package gateway

import (
	"context"
	"errors"
	"slices"
	"sync"
)

var errQueueFull = errors.New("the queue is full")

// fairQueue limits how many calls run at once. The others wait for as long as their callers
// do, and take turns by IP address and, within one, by user. A full queue drops the newest
// call of whoever has the most.
type fairQueue struct {
	capacity int

	mu      sync.Mutex
	free    int // places to run
	waiting lane
}

// lane is the waiting calls of everybody, of an address or of a user, or one call.
type lane struct {
	name    string
	parent  *lane
	lanes   []*lane    // in the order of their turns; none is empty
	calls   int        // within it
	verdict chan error // of a call; capacity 1
}

func newFairQueue(atOnce, capacity int) *fairQueue {
	return &fairQueue{free: atOnce, capacity: capacity}
}

// enter waits for a place, which leave gives up. The error is errQueueFull or that of ctx.
func (q *fairQueue) enter(ctx context.Context, host, user string) (leave func(), err error) {
	call := q.add(host, user)
	select {
	case err := <-call.verdict:
		return q.leave, err
	case <-ctx.Done():
	}
	q.mu.Lock()
	if call.calls > 0 {
		call.end(ctx.Err())
	}
	q.mu.Unlock()
	return q.leave, <-call.verdict
}

func (q *fairQueue) add(host, user string) *lane {
	q.mu.Lock()
	defer q.mu.Unlock()
	call := &lane{parent: q.waiting.named(host).named(user), verdict: make(chan error, 1)}
	call.parent.lanes = append(call.parent.lanes, call)
	for l := call; l != nil; l = l.parent {
		l.calls++
	}
	if q.free > 0 {
		q.free--
		call.end(nil)
	} else if q.waiting.calls > q.capacity {
		q.waiting.newestOfLargest().end(errQueueFull)
	}
	return call
}

func (q *fairQueue) leave() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting.calls == 0 {
		q.free++
	} else {
		q.waiting.next().end(nil)
	}
}

func (l *lane) named(name string) *lane {
	at := slices.IndexFunc(l.lanes, func(x *lane) bool { return x.name == name })
	if at < 0 {
		at, l.lanes = len(l.lanes), append(l.lanes, &lane{name: name, parent: l})
	}
	return l.lanes[at]
}

// next returns the call whose turn it is, and moves its lanes to the back.
func (l *lane) next() *lane {
	for l.verdict == nil {
		first := l.lanes[0]
		l.lanes = append(slices.Delete(l.lanes, 0, 1), first)
		l = first
	}
	return l
}

func (l *lane) newestOfLargest() *lane {
	for l.verdict == nil {
		largest := l.lanes[0]
		for _, x := range l.lanes {
			if x.calls >= largest.calls {
				largest = x
			}
		}
		l = largest
	}
	return l
}

// end takes a call out of the queue.
func (l *lane) end(verdict error) {
	l.verdict <- verdict
	for ; l != nil; l = l.parent {
		if l.calls--; l.calls == 0 && l.parent != nil {
			l.parent.lanes = slices.DeleteFunc(l.parent.lanes, func(x *lane) bool { return x == l })
		}
	}
}

package admission

import (
	"bytes"
	"slices"
)

// A backlog is full at either bound. Its client's further frames then stay in the inbox, and that includes
// the renewals of all hosts that share its key. So it has one more place for each further connection.
const (
	backlogCount = 64
	backlogExtra = 1024 // places at most for further connections
	backlogBytes = 1 << 20
)

// backlogs holds the requests and reads that wait for their client's share. They wait here and not in the
// inbox, because the primary may order one earlier: its slot must then find the body at once.
type backlogs[R any] struct {
	byClient map[Key]*backlog[R] // none is empty
	turns    []*backlog[R]       // the same, next to be served first
}

type backlog[R any] struct {
	client   Key
	requests []parked[R] // oldest first
	size     int         // their bytes
	extra    int         // places beyond backlogCount
	held     bool        // the inbox keeps the client's frames until this is empty
}

type parked[R any] struct {
	Call
	received R   // zero if it came through a coordinator
	copies   int // that have come while it waited
}

func (q *backlog[R]) full() bool {
	return len(q.requests) >= backlogCount+q.extra || q.size >= backlogBytes
}

func (p parked[R]) isRequest() bool { return p.Kind == Request }

// original returns the parked call that is the same frame from the same connection, or nil.
func (b *backlogs[R]) original(p parked[R]) *parked[R] {
	if q := b.byClient[p.Client]; q != nil {
		for i := range q.requests {
			if other := &q.requests[i]; p.Connection == other.Connection && bytes.Equal(p.Frame.Raw(), other.Frame.Raw()) {
				return other
			}
		}
	}
	return nil
}

// admitted returns the position of the call that may begin, or -1. That is the oldest, except that
// reads pass the requests that wait for the in-flight quota.
func (q *backlog[R]) admitted(admits func(Call) bool) int {
	if admits(q.requests[0].Call) {
		return 0
	}
	if at := slices.IndexFunc(q.requests, func(p parked[R]) bool { return !p.isRequest() }); at > 0 && admits(q.requests[at].Call) {
		return at
	}
	return -1
}

// add appends a request to its client's backlog, and reports whether that is full. One that was
// full already drops the request: the inbox forgets its hold on a client that disconnects, which
// could otherwise add a request with each new connection.
func (b *backlogs[R]) add(p parked[R], connections func(Key) int) (full bool) {
	client := p.Client
	q := b.byClient[client]
	if q == nil {
		q = &backlog[R]{client: client}
		q.extra = min(max(connections(client)-1, 0), backlogExtra)
		b.byClient[client], b.turns = q, append(b.turns, q)
	}
	if !q.full() {
		q.requests, q.size = append(q.requests, p), q.size+len(p.Frame.Raw())
	}
	return q.full()
}

// next removes the admitted call of the first client in turn that has one.
func (b *backlogs[R]) next(admits func(Call) bool) (p parked[R], ok bool) {
	for turn, q := range b.turns {
		if at := q.admitted(admits); at >= 0 {
			return b.remove(turn, at), true
		}
	}
	return p, false
}

// find removes the first request that is wanted, wherever it stands.
func (b *backlogs[R]) find(wanted func(Call) bool) (p parked[R], ok bool) {
	for turn, q := range b.turns {
		if at := slices.IndexFunc(q.requests, func(p parked[R]) bool { return wanted(p.Call) }); at >= 0 {
			return b.remove(turn, at), true
		}
	}
	return p, false
}

// remove takes a request out of a backlog, whose turn then comes last.
func (b *backlogs[R]) remove(turn, at int) parked[R] {
	q := b.turns[turn]
	p := q.requests[at]
	q.requests, q.size = slices.Delete(q.requests, at, at+1), q.size-len(p.Frame.Raw())
	if b.turns = slices.Delete(b.turns, turn, turn+1); len(q.requests) > 0 {
		b.turns = append(b.turns, q)
	} else {
		delete(b.byClient, q.client)
	}
	return p
}

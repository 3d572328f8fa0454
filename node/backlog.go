package node

import (
	"slices"

	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

// A backlog is full at either bound. Its client's further frames then stay in the inbox.
const (
	backlogCount = 64
	backlogBytes = 1 << 20
)

// backlogs holds the requests that wait for their client's share. They wait here and not in the
// inbox, because the primary may order one earlier: its slot must then find the body at once.
type backlogs struct {
	byClient map[transport.Key]*backlog // none is empty
	turns    []*backlog                 // the same, next to be served first
}

type backlog struct {
	client   transport.Key
	requests []parked // oldest first
	size     int      // their bytes
}

type parked struct {
	received transport.Received
	frame    *wire.Frame
}

func (q *backlog) full() bool { return len(q.requests) >= backlogCount || q.size >= backlogBytes }

// add appends a request to its client's backlog, and reports whether that is full. One that was
// full already drops the request: the inbox forgets its hold on a client that disconnects, which
// could otherwise add a request with each new connection.
func (b *backlogs) add(client transport.Key, p parked) (full bool) {
	q := b.byClient[client]
	if q == nil {
		q = &backlog{client: client}
		b.byClient[client], b.turns = q, append(b.turns, q)
	}
	if !q.full() {
		q.requests, q.size = append(q.requests, p), q.size+len(p.frame.Raw())
	}
	return q.full()
}

// next removes the oldest request of the first client in turn that admits it.
func (b *backlogs) next(admits func(transport.Key, *wire.Frame) bool) (client transport.Key, p parked, ok bool) {
	for turn, q := range b.turns {
		if admits(q.client, q.requests[0].frame) {
			return q.client, b.remove(turn, 0), true
		}
	}
	return client, p, false
}

// find removes the first request that is wanted, wherever it stands.
func (b *backlogs) find(wanted func(*wire.Frame) bool) (client transport.Key, p parked, ok bool) {
	for turn, q := range b.turns {
		if at := slices.IndexFunc(q.requests, func(p parked) bool { return wanted(p.frame) }); at >= 0 {
			return q.client, b.remove(turn, at), true
		}
	}
	return client, p, false
}

// remove takes a request out of a backlog, whose turn then comes last.
func (b *backlogs) remove(turn, at int) parked {
	q := b.turns[turn]
	p := q.requests[at]
	q.requests, q.size = slices.Delete(q.requests, at, at+1), q.size-len(p.frame.Raw())
	if b.turns = slices.Delete(b.turns, turn, turn+1); len(q.requests) > 0 {
		b.turns = append(b.turns, q)
	} else {
		delete(b.byClient, q.client)
	}
	return p
}

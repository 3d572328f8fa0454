package node

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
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
type backlogs struct {
	byClient map[transport.Key]*backlog // none is empty
	turns    []*backlog                 // the same, next to be served first

	connections func(transport.Key) int // nil: each client has one
}

type backlog struct {
	client   transport.Key
	requests []parked // oldest first
	size     int      // their bytes
	extra    int      // places beyond backlogCount
	held     bool     // the inbox keeps the client's frames until this is empty
}

type parked struct {
	received transport.Received // zero if it came through a coordinator
	frame    *wire.Frame
}

func (q *backlog) full() bool {
	return len(q.requests) >= backlogCount+q.extra || q.size >= backlogBytes
}

func (p parked) isRequest() bool { return pbft.Kind(p.frame.Kind) == pbft.KindRequest }

// repeats reports whether both are the same frame from the same connection.
func (p parked) repeats(other parked) bool {
	return p.received.From == other.received.From && bytes.Equal(p.frame.Raw(), other.frame.Raw())
}

// admitted returns the position of the call that may begin, or -1. That is the oldest, except that
// reads pass the requests that wait for the in-flight quota.
func (q *backlog) admitted(admits func(transport.Key, *wire.Frame) bool) int {
	if admits(q.client, q.requests[0].frame) {
		return 0
	}
	if at := slices.IndexFunc(q.requests, func(p parked) bool { return !p.isRequest() }); at > 0 && admits(q.client, q.requests[at].frame) {
		return at
	}
	return -1
}

// add appends a request to its client's backlog, and reports whether that is full. One that was
// full already drops the request: the inbox forgets its hold on a client that disconnects, which
// could otherwise add a request with each new connection.
func (b *backlogs) add(client transport.Key, p parked) (full bool) {
	q := b.byClient[client]
	if q == nil {
		q = &backlog{client: client}
		if b.connections != nil {
			q.extra = min(max(b.connections(client)-1, 0), backlogExtra)
		}
		b.byClient[client], b.turns = q, append(b.turns, q)
	}
	if !q.full() {
		q.requests, q.size = append(q.requests, p), q.size+len(p.frame.Raw())
	}
	return q.full()
}

// next removes the admitted call of the first client in turn that has one.
func (b *backlogs) next(admits func(transport.Key, *wire.Frame) bool) (client transport.Key, p parked, ok bool) {
	for turn, q := range b.turns {
		if at := q.admitted(admits); at >= 0 {
			return q.client, b.remove(turn, at), true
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

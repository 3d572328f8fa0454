package admission

import (
	"bytes"
	"slices"
)

// A backlog is full at either bound. Its client's further frames then stay in the inbox, and that includes
// the renewals of all hosts that share its key. So it has one more place for each further connection.
const (
	backlogCount = 64      // as many as a replica's pool guarantees a key
	backlogExtra = 1024    // places at most for further connections, because each new call is compared with all that wait
	backlogBytes = 1 << 20 // an eighth of what the inbox keeps of a key, so that the backlog adds little memory
)

// backlogs holds the requests and reads that wait for their client's share. They wait here and not in the
// inbox, because the primary may order one earlier: its slot must then find the body at once.
type backlogs[R any] struct {
	calls    Turns[Key, parked[R]]
	byClient map[Key]*backlog // those with a call
}

type backlog struct {
	size  int  // the bytes of its calls
	extra int  // places beyond backlogCount
	held  bool // the inbox keeps the client's frames until this is empty
}

type parked[R any] struct {
	Call
	received R   // zero if it came through a coordinator
	copies   int // that have come while it waited
}

func (p parked[R]) isRequest() bool { return p.Kind == Request }

// original returns the parked call that is the same frame from the same connection, or nil.
func (b *backlogs[R]) original(p parked[R]) *parked[R] {
	calls := b.calls.Of(p.Client)
	for i := range calls {
		if other := &calls[i]; p.Connection == other.Connection && bytes.Equal(p.Frame.Raw(), other.Frame.Raw()) {
			return other
		}
	}
	return nil
}

// admitted returns the position of the call in a backlog that may begin, or -1. That is the oldest, except that
// reads pass the requests that wait for the in-flight quota.
func admitted[R any](calls []parked[R], admits func(Call) bool) int {
	if admits(calls[0].Call) {
		return 0
	}
	if at := slices.IndexFunc(calls, func(p parked[R]) bool { return !p.isRequest() }); at > 0 && admits(calls[at].Call) {
		return at
	}
	return -1
}

// add appends a request to its client's backlog, and reports whether that is full. One that was
// full already drops the request: the inbox forgets its hold on a client that disconnects, which
// could otherwise add a request with each new connection.
func (b *backlogs[R]) add(p parked[R], connections func(Key) int) (full bool) {
	q := b.byClient[p.Client]
	if q == nil {
		q = &backlog{extra: min(max(connections(p.Client)-1, 0), backlogExtra)}
		b.byClient[p.Client] = q
	}
	if !b.full(p.Client) {
		b.calls.Push(p.Client, p)
		q.size += len(p.Frame.Raw())
	}
	return b.full(p.Client)
}

func (b *backlogs[R]) full(client Key) bool {
	q := b.byClient[client]
	return len(b.calls.Of(client)) >= backlogCount+q.extra || q.size >= backlogBytes
}

// next removes the admitted call of the first client in turn that has one.
func (b *backlogs[R]) next(admits func(Call) bool) (p parked[R], ok bool) {
	for client, calls := range b.calls.All() {
		if at := admitted(calls, admits); at >= 0 {
			return b.serve(client, at), true
		}
	}
	return p, false
}

// find removes the first request that is wanted, wherever it stands.
func (b *backlogs[R]) find(wanted func(Call) bool) (p parked[R], ok bool) {
	for client, calls := range b.calls.All() {
		if at := slices.IndexFunc(calls, func(p parked[R]) bool { return wanted(p.Call) }); at >= 0 {
			return b.serve(client, at), true
		}
	}
	return p, false
}

func (b *backlogs[R]) serve(client Key, at int) parked[R] {
	p := b.calls.Serve(client, at)
	b.byClient[client].size -= len(p.Frame.Raw())
	if len(b.calls.Of(client)) == 0 {
		delete(b.byClient, client)
	}
	return p
}

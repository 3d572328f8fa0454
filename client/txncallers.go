package client

import (
	"slices"
	"sync"

	"github.com/tagma-db/tagma/kv"
)

// callerQueue orders the calls of one connection that want the same keys. All but one of them
// would fail, at the cost of slots in several groups.
type callerQueue struct {
	mu    sync.Mutex
	byKey map[callerKey][]*caller // oldest first; only calls that are running
}

type callerKey struct{ keyspace, key string }

// caller is a call in a callerQueue.
type caller struct {
	writes map[callerKey]bool // has all its keys
	done   chan struct{}
}

// keys returns those of a share, and whether it may write each.
func (s *share) keys() map[string]bool {
	writes := map[string]bool{}
	for _, c := range s.op.Compares {
		writes[string(c.Key)] = false
	}
	for _, op := range slices.Concat(s.op.Then, s.op.Else) {
		key := string(keyOfFlat(op))
		writes[key] = writes[key] || !kv.ReadOnly(op)
	}
	return writes
}

// join adds a call. It returns the earlier ones that conflict with it, and the keyspaces in which they do.
func (q *callerQueue) join(shares []*share) (c *caller, ahead []*caller, keyspaces map[string]bool) {
	c, keyspaces = &caller{writes: map[callerKey]bool{}, done: make(chan struct{})}, map[string]bool{}
	for _, s := range shares {
		for key, writes := range s.keys() {
			c.writes[callerKey{s.keyspace(), key}] = writes
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.byKey == nil {
		q.byKey = map[callerKey][]*caller{}
	}
	for key, writes := range c.writes {
		for _, other := range q.byKey[key] {
			if writes || other.writes[key] {
				ahead, keyspaces[key.keyspace] = append(ahead, other), true
			}
		}
		q.byKey[key] = append(q.byKey[key], c)
	}
	return c, ahead, keyspaces
}

func (q *callerQueue) leave(c *caller) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for key := range c.writes {
		if rest := slices.DeleteFunc(q.byKey[key], func(other *caller) bool { return other == c }); len(rest) > 0 {
			q.byKey[key] = rest
		} else {
			delete(q.byKey, key)
		}
	}
	close(c.done)
}

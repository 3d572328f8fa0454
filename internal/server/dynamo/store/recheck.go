package store

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// A read of items compares no fence. It learns of its table's deletion from the shard, which is gone. But a table
// with a stream keeps its shards (deleted.go), so a gateway would go on serving its items, even after the name has a
// new table. Therefore a cached schema has a term, and such a deletion waits for that to pass before it frees the
// name.
//
// The term is short only if the schema has a stream. The deletion waits for the longer one while the first stream is
// younger than that. In the last tick of a term, a request has the schema read in the background, so steady traffic
// never waits.
//
// If the schema's shard does not answer, requests go on with the cached schema, because their own shards may be up.
// So the deletion also marks every shard before it waits, and such a request first asks its own shard for that mark.
// The mark is the stream's period of history, which needs no space, and which the halves of a split inherit.

const (
	streamTermTicks = 2
	// plainTermTicks is longer than a round of a few tables, which reads their schemas anyway.
	plainTermTicks = roundTicks + 5
	// recheckPatience is how long requests wait for a schema whose term is over.
	recheckPatience = time.Second
	// deletedPeriod is the mark in the shards of a deleted table.
	deletedPeriod = StreamRetention + time.Second
)

// untilRechecked returns how long after its mark a gateway may still use an earlier schema of a table with a stream.
func (s *Store) untilRechecked(t *schema.Table) time.Duration {
	wait := streamTermTicks * s.Tick
	if first := t.Streams[0]; !first.FromStart {
		age := max(time.Since(time.UnixMilli(first.Created)), 0)
		wait = max(wait, plainTermTicks*s.Tick-age)
	}
	return wait + s.Tick/2 // clocks differ
}

// recheck is one read of a cached schema.
type recheck struct {
	began        time.Time
	afterFailure bool // the one before it has just failed, so nobody waits for it
	done         chan struct{}
	failed       bool // valid once done is closed
}

// rechecks lets the requests for one table share their rechecks.
type rechecks struct {
	unmarked atomic.Pointer[time.Time] // when a shard was last asked that did not have deletedPeriod; may be nil

	mu   sync.Mutex
	last *recheck // may be nil
}

// lapse says that a request goes on with a schema whose term is over.
type lapse struct {
	since time.Time
	grace time.Duration // for how long the table keeps its name after a shard was found without the mark
}

func (s *Store) termEnd(t *Table) time.Time {
	if len(t.Schema.Streams) > 0 {
		return t.asked.Add(streamTermTicks * s.Tick)
	}
	return t.asked.Add(plainTermTicks * s.Tick)
}

// inTerm is cached for a request. It first reads the schema again if its term is over. If that fails or is slow, the
// result has a lapse.
func (s *Store) inTerm(stored string) *Table {
	began, t := time.Now(), s.cached(stored)
	if t == nil || t.Schema.Deleting || began.Add(s.Tick).Before(s.termEnd(t)) {
		return t
	}
	r := s.startRecheck(t.handle)
	if began.Before(s.termEnd(t)) {
		return t
	}
	if !r.afterFailure {
		select {
		case <-r.done:
		case <-time.After(recheckPatience - time.Since(r.began)):
		}
	}
	if t = s.cached(stored); t == nil || began.Before(s.termEnd(t)) {
		return t
	}
	lapsed := *t
	lapsed.lapse = &lapse{since: s.termEnd(t), grace: streamTermTicks * s.Tick}
	return &lapsed
}

// checkNotDeleted precedes a request's read of a row, whose result may be maxAge old. After a lapse, it fails unless
// a shard shows that the table has its name. A mark only makes Use look up that name, because a restore can leave one.
func (t *Table) checkNotDeleted(ctx context.Context, row []byte, maxAge time.Duration) error {
	if t.lapse == nil || time.Since(t.lapse.since) < maxAge {
		return nil
	}
	if last := t.rechecks.unmarked.Load(); last != nil && time.Since(*last) < t.lapse.grace {
		return nil
	}
	asked := time.Now()
	period, err := t.streamPeriod(ctx, row)
	switch code, refused := errors.AsType[kv.Code](err); {
	case refused && code == kv.CodeMalformed: // before protocol version 8, no table has a stream
	case refused, period == deletedPeriod:
		return errHalfDeleted
	case err != nil:
		return err
	}
	t.rechecks.unmarked.Store(&asked)
	return nil
}

// startRecheck returns one that is running or is less than a tick old, and begins one if there is none.
func (s *Store) startRecheck(h *handle) *recheck {
	h.rechecks.mu.Lock()
	defer h.rechecks.mu.Unlock()
	r := &recheck{began: time.Now(), done: make(chan struct{})}
	if last := h.rechecks.last; last != nil {
		select {
		case <-last.done:
		default:
			return last
		}
		if time.Since(last.began) < s.Tick {
			return last
		}
		r.afterFailure = last.failed && time.Since(last.began) < 2*patience
	}
	h.rechecks.last = r
	go func() {
		defer close(r.done)
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		_, err := s.reload(ctx, h) // it updates the cache
		r.failed = err != nil
	}()
	return r
}

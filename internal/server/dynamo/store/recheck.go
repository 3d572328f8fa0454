package store

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
)

// A read of items compares no fence. It learns of its table's deletion from the shard, which is gone. But a table
// with a stream keeps its shards (deleted.go), so a gateway would go on serving its items, even after the name has a
// new table. Therefore a cached schema has a term, and such a deletion waits for that to pass before it frees the
// name.
//
// The term is short only if the schema has a stream. The deletion waits for the longer one while the first stream is
// younger than that. In the last tick of a term, a request has the schema read in the background, so steady traffic
// never waits. If the schema's shard does not answer, requests go on with the cached schema, because their own shards
// may be up. But the table's name is looked up meanwhile, and if the table has lost that, the schema is forgotten.

const (
	streamTermTicks = 2
	// plainTermTicks is longer than a round of a few tables, which reads their schemas anyway.
	plainTermTicks = roundTicks + 5
	// recheckPatience is how long requests wait for a schema whose term is over.
	recheckPatience = time.Second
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
	mu   sync.Mutex
	last *recheck // may be nil
}

// inTerm is cached for a request. It first reads the schema again if its term is over.
func (s *Store) inTerm(stored string) *Table {
	t := s.cached(stored)
	if t == nil || t.Schema.Deleting {
		return t
	}
	term, age := plainTermTicks*s.Tick, time.Since(t.asked)
	if len(t.Schema.Streams) > 0 {
		term = streamTermTicks * s.Tick
	}
	if age < term-s.Tick {
		return t
	}
	r := s.startRecheck(t.handle)
	if age < term || r.afterFailure {
		return t
	}
	select {
	case <-r.done:
	case <-time.After(recheckPatience - time.Since(r.began)):
	}
	return s.cached(stored)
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
		slow := time.AfterFunc(recheckPatience/4, func() { s.forgetIfNameless(ctx, h) })
		_, err := s.reload(ctx, h) // it updates the cache
		r.failed = err != nil
		if slow.Stop() && r.failed {
			s.forgetIfNameless(ctx, h)
		}
	}()
	return r
}

// forgetIfNameless drops a table from the cache if its name is free or belongs to another table.
func (s *Store) forgetIfNameless(ctx context.Context, h *handle) {
	named, err := s.client.Table(ctx, h.stored)
	if errors.Is(err, client.ErrNoTable) || err == nil && named.ID() != h.rows.ID() {
		s.forget(h.stored, client.ErrNoTable)
	}
}

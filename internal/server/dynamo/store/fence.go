package store

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// maxFenceSearch bounds the keys that are tried for one shard. A fence in another shard is slower, but as correct.
const maxFenceSearch = 1 << 20

// fences are those that a Store uses in one table.
type fences struct {
	mu      sync.Mutex
	byShard map[int]*fence // by the shard's number
}

type fence struct {
	key     []byte
	setting chan struct{} // holds a token while a writer sets it, so that the others need not
}

// fenceFor returns the first fence in the shard that holds a row, as far as the splits are known.
func (h *handle) fenceFor(row []byte) *fence {
	shard := h.rows.ShardOf(row)
	h.fences.mu.Lock()
	known := h.fences.byShard[shard]
	h.fences.mu.Unlock()
	if known != nil && h.rows.ShardOf(known.key) == shard {
		return known
	}
	key := h.fenceKey(row, shard)
	h.fences.mu.Lock()
	defer h.fences.mu.Unlock()
	if h.fences.byShard == nil {
		h.fences.byShard = map[int]*fence{}
	}
	if h.fences.byShard[shard] == known {
		h.fences.byShard[shard] = &fence{key, make(chan struct{}, 1)}
	}
	return h.fences.byShard[shard]
}

// fenceKey chooses the fence for a row and its shard. All gateways choose the same.
func (h *handle) fenceKey(row []byte, shard int) []byte {
	if h.rows.ControlPlane().IsOrdered() {
		return schema.FenceAt(h.rows.ControlPlane().FirstNumber(row))
	}
	n := 0
	for n < maxFenceSearch && h.rows.ShardOf(schema.Fence(n)) != shard {
		n++
	}
	return schema.Fence(n)
}

// clearFences deletes the fences of all shards. It is harmless at any time.
func clearFences(ctx context.Context, t *Table) error {
	_, _, err := t.rows.Delete(ctx, kv.DeleteRange{Interval: schema.Fences})
	return err
}

// guard makes a transaction fail unless the schema with which it writes to a table may still be used.
type guard struct {
	table *Table
	fence *fence // nil: it compares the schema's row itself
}

func (g *guard) compares() []kv.Compare {
	if g.fence == nil {
		return g.table.identical()
	}
	return []kv.Compare{kv.ValueIs(g.fence.key, []byte(g.table.Schema.Version))}
}

// renew follows a transaction whose compares have failed. If the guard was the cause, it gets one that will hold.
func (s *Store) renew(ctx context.Context, g *guard, end time.Time) error {
	if g.fence == nil {
		return s.reloadGuard(ctx, g)
	} else if fits, err := s.adoptFence(ctx, g); fits || err != nil {
		return err
	}
	select {
	case g.fence.setting <- struct{}{}:
		defer func(f *fence) { <-f.setting }(g.fence)
	case <-time.After(time.Until(end)):
		return ErrConflict
	}
	if fits, err := s.adoptFence(ctx, g); fits || err != nil {
		return err
	} else if err := s.reloadGuard(ctx, g); err != nil {
		return err
	}
	s.Pause(BeforeFence)
	set := kv.Put{Key: g.fence.key, Value: []byte(g.table.Schema.Version)}
	_, err := s.transact(ctx, g.table.rowsFor(1).Part(kv.Txn{Compares: g.table.identical(), Then: []kv.Op{set}}))
	if errors.Is(err, client.ErrNoSpace) || client.Unknown(err) { // deletes must work on a full disk, and the request itself has a known outcome
		g.fence, err = nil, nil
	}
	return err
}

// adoptFence reads the guard's fence, and reports whether it names a schema that is known. The guard then has that schema.
func (s *Store) adoptFence(ctx context.Context, g *guard) (bool, error) {
	pair, _, err := g.table.rowsFor(1).Get(ctx, g.fence.key)
	if t := s.cached(g.table.stored); t != nil && t.rows.ID() == g.table.rows.ID() && t.Schema.Version == string(pair.Value) {
		g.table = t
	}
	return g.table.Schema.Version == string(pair.Value), err
}

func (s *Store) reloadGuard(ctx context.Context, g *guard) error {
	t, err := s.reload(ctx, g.table.handle)
	if err != nil {
		return err
	} else if t.Schema.Deleting {
		return errHalfDeleted
	}
	if t.Schema.IndexesVerified() { // until the generations are stored, a loss of the writes that follow would go unnoticed
		s.tasks.request(t.stored)
	}
	g.table = t
	return nil
}

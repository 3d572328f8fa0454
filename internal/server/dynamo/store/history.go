package store

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// RecentOwner is Owner with a schema that was the present one at most a tick ago. So the consumers of
// all its shards do not each ask the schema's shard whenever they poll.
func (s *Store) RecentOwner(ctx context.Context, name string, owns func(*schema.Table) bool) (*Table, error) {
	stored := storedName(name)
	for _, t := range append([]*Table{s.cached(stored)}, s.deleted.get(stored)...) {
		if t != nil && time.Since(t.asked) < s.Tick && owns(t.Schema) {
			return t, nil
		}
	}
	return s.Owner(ctx, name, owns)
}

// Owner returns the table of a name that owns a stream, with its present schema. That table may have been deleted.
// It fails with client.ErrNoTable if there is none.
func (s *Store) Owner(ctx context.Context, name string, owns func(*schema.Table) bool) (*Table, error) {
	t, err := s.refresh(ctx, storedName(name))
	if err == nil && (t.Schema.Deleting || t.Schema.PendingStream() != nil) { // somebody waits for it
		s.tasks.request(t.stored)
	}
	if err == nil && owns(t.Schema) {
		return t, nil
	}
	if err != nil && !errors.Is(err, client.ErrNoTable) {
		return nil, err
	}
	deleted, err := s.openDeleted(ctx, storedName(name))
	if at := slices.IndexFunc(deleted, func(t *Table) bool { return owns(t.Schema) }); at >= 0 {
		return deleted[at], nil
	}
	return nil, cmp.Or(err, error(client.ErrNoTable))
}

// Present returns a table with its present schema.
func (s *Store) Present(ctx context.Context, name string) (*Table, error) {
	t, err := s.refresh(ctx, storedName(name))
	if err != nil {
		return nil, err
	}
	if t.Schema.Deleting {
		return nil, errHalfDeleted
	}
	return t, nil
}

// cuts are the beginnings and ends that were read under one version of a table's schema.
type cuts struct {
	mu      sync.Mutex
	version string
	byRow   map[string]schema.Cut // at most three for each stream
}

// of returns the map for a version. The caller holds mu.
func (c *cuts) of(version string) map[string]schema.Cut {
	if c.version != version {
		c.version = version
		c.byRow = map[string]schema.Cut{}
	}
	return c.byRow
}

// Cut returns the beginning, the generations or the end of one of the table's streams.
func (t *Table) Cut(ctx context.Context, row []byte) (schema.Cut, error) {
	t.cuts.mu.Lock()
	cut := t.cuts.of(t.Schema.Version)[string(row)]
	t.cuts.mu.Unlock()
	if cut != nil {
		return cut, nil
	}
	pair, found, err := t.rows.Get(ctx, row)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, apierr.New(apierr.NotFound, "Requested resource not found: The stream has expired, or its table was restored")
	}
	held := memory.NewHold(ctx)
	defer held.Release()
	if err := held.Set(schema.CutCost(pair.Value)); err != nil {
		return nil, err
	}
	if cut, err = schema.DecodeCut(pair.Value); err != nil {
		return nil, apierr.New(apierr.Internal, "Row %q is damaged, because %v. Disable the stream, and enable a new one.", row, err)
	}
	t.cuts.mu.Lock()
	defer t.cuts.mu.Unlock()
	t.cuts.of(t.Schema.Version)[string(row)] = cut
	return cut, nil
}

// Roots returns the number of shards with which the table has started.
func (t *Table) Roots() int { return t.rows.Layout().Shards }

// ReadFirstLeaf sends a read to the shard that now holds the first keys of a place, and returns where that is.
// If a restore has undone splits, or the table never had them, it is an ancestor of the place. The root must exist.
func (t *Table) ReadFirstLeaf(ctx context.Context, p shard.Place, op kv.Op) (shard.Place, kv.Result, error) {
	return t.rowsFor(1).ControlPlane().ReadAt(ctx, shard.Point{Root: p.Root, Bits: p.Prefix}, op)
}

// ReadChanges is ReadFirstLeaf for a page of changes. It sets held to the memory of the reply.
// The changes have their writers, if they have any.
func (t *Table) ReadChanges(ctx context.Context, p shard.Place, op kv.ChangeLog, held *memory.Hold) (shard.Place, kv.Result, error) {
	leave, err := awaitRoom(ctx, held, func() int {
		change := 2 * t.sizes.expected()
		changes := min(op.To-op.From.Revision+1, int64(op.Count))
		return max(min(int(changes)*change, int(op.Bytes)), change)
	})
	if err != nil {
		return p, kv.Result{}, err
	}
	op.Writers = true
	leaf, result, err := t.ReadFirstLeaf(ctx, p, op)
	if errors.Is(err, kv.CodeMalformed) { // the group is not upgraded yet
		op.Writers = false
		leaf, result, err = t.ReadFirstLeaf(ctx, p, op)
	}
	leave()
	if err != nil {
		return leaf, result, err
	}
	bytes := 0
	for _, c := range result.Reply.(kv.ChangeLogReply).Changes {
		size := ChangeBytes(c)
		t.sizes.noteBytes(size / 2)
		bytes += size
	}
	return leaf, result, held.Set(bytes)
}

// ChangeBytes returns the memory that a change takes.
func ChangeBytes(c kv.LoggedChange) int {
	bytes := 2*pairBytes + len(c.KV.Key) + len(c.KV.Value)
	if c.Prev != nil {
		bytes += len(c.Prev.Key) + len(c.Prev.Value)
	}
	if c.Writer != nil {
		bytes += pairBytes + len(c.Writer.User)
	}
	return bytes
}

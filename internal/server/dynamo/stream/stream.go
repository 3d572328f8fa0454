package stream

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/kv"
)

// Stream is a stream as of one version of its table's schema. It serves one request.
type Stream struct {
	*schema.Stream
	Name   Name
	Schema *schema.Table

	table                   *store.Table
	begin, generations, end schema.Cut // nil where none is stored
	tree
}

// tree is all that the list of shards and a page of changes need of the table.
type tree struct {
	roots         int
	readFirstLeaf func(context.Context, shard.Place, kv.Op) (shard.Place, kv.Result, error)
	readChanges   func(context.Context, shard.Place, kv.ChangeLog, *memory.Hold) (shard.Place, kv.Result, error)
	awaitTime     func(ctx context.Context, second int64) error
	lastList      *atomic.Pointer[store.ShardList]
	noteLoss      func()
	fanOut        func(calls int) tree // the same for so many concurrent reads; nil if that makes no difference
}

func treeOf(tables *store.Store, t *store.Table) tree {
	return tree{t.Roots(), t.ReadFirstLeaf, t.ReadChanges, t.AwaitTime, t.LastShardList(), func() { tables.NoteLoss(t) },
		func(calls int) tree { return treeOf(tables, t.FanOut(calls)) }}
}

func errNoStream(name Name) error {
	return apierr.New(apierr.NotFound, "Requested resource not found: Stream: %.64s of table %.255s not found. "+
		"A restore or a lossy recovery gives a stream a new ARN, which DescribeTable shows.", name.Label, name.Table)
}

var (
	errNoShard  = apierr.New(apierr.NotFound, "Requested resource not found: Shard does not exist")
	errRestored = apierr.New(apierr.NotFound, "Requested resource not found: The shard was restored or recovered, which may have undone changes. "+
		"Wait until DescribeTable shows a new stream and the status ACTIVE, scan the table again, and follow that stream.")
	errTrimmed = apierr.New(apierr.Trimmed, "The operation attempted to read past the oldest stream record in a shard. "+
		"Read the table again, or go on at TRIM_HORIZON without the records in between.")
)

// Open returns a stream in its present state.
func Open(ctx context.Context, s *store.Store, name Name) (*Stream, error) {
	return open(ctx, s, s.Owner, name)
}

// openRecent is Open for a poll. Only a refusal needs the present schema.
func openRecent(ctx context.Context, s *store.Store, name Name) (*Stream, error) {
	found, err := open(ctx, s, s.RecentOwner, name)
	enabling := err == nil && found.State == schema.StreamEnabling
	if enabling || apierr.Is(err, apierr.NotFound) {
		return Open(ctx, s, name)
	}
	return found, err
}

// ownerLookUp is store.Store.Owner or RecentOwner.
type ownerLookUp func(ctx context.Context, name string, owns func(*schema.Table) bool) (*store.Table, error)

func open(ctx context.Context, tables *store.Store, lookUp ownerLookUp, name Name) (*Stream, error) {
	t, err := lookUp(ctx, name.Table, func(t *schema.Table) bool { return name.in(t) != nil })
	if errors.Is(err, client.ErrNoTable) || errors.Is(err, client.ErrTableArgument) {
		return nil, errNoStream(name)
	}
	if err != nil {
		return nil, err
	}
	s := &Stream{Stream: name.in(t.Schema), Name: name, Schema: t.Schema, table: t, tree: treeOf(tables, t)}
	return s, s.readCuts(ctx)
}

// in returns the stream of a schema that has the name, or nil.
func (name Name) in(t *schema.Table) *schema.Stream {
	for i := range t.Streams {
		if stored := &t.Streams[i]; stored.State != schema.StreamExpired && NameOf(t, stored) == name {
			return stored
		}
	}
	return nil
}

func (s *Stream) readCuts(ctx context.Context) (err error) {
	if s.State != schema.StreamEnabling && !s.FromStart {
		if s.begin, err = s.table.Cut(ctx, s.BeginRow()); err != nil {
			return err
		}
		if s.generations, err = s.table.Cut(ctx, s.GenerationsRow()); err != nil {
			return err
		}
	}
	if s.State == schema.StreamDisabled {
		s.end, err = s.table.Cut(ctx, s.EndRow())
	}
	return err
}

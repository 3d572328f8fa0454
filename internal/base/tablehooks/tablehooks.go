package tablehooks

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/shardwalk"
	"github.com/tagma-db/tagma/kv"
)

// Hooks are the operations. Client is *client.Client, and Table is *client.Table.
type Hooks[Client, Table any] struct {
	// CreateOrdered is CreateTable for the rows of a DynamoDB table, with the route separator "/". From protocol version 8
	// on, the table is ordered (see package shard), and earlier releases cannot open it. shards may be 0. The result is raw.
	CreateOrdered func(ctx context.Context, c Client, name string, shards int) (Table, error)
	// ReadAt sends a read to the shard that holds a point, and returns that shard's place. The point's root must exist.
	ReadAt func(ctx context.Context, t Table, p shard.Point, op kv.Op) (leaf shard.Place, result kv.Result, err error)
	// GetSince is Table.GetStale, and also returns a revision of the key's shard for kv.UnchangedSince. The result was
	// true at that revision or a later one. Unlike RangeStale, it does not need the replicas to be at the same revision.
	GetSince func(ctx context.Context, t Table, key []byte, maxAge time.Duration) (pair kv.KV, revision int64, err error)
	// Revisions returns a revision of each shard that has every acknowledged write to some keys.
	Revisions func(ctx context.Context, t Table, keys kv.Interval) (map[shard.Place]int64, error)
	// IsOrdered reports whether a table places routes by the numbers that they carry.
	IsOrdered func(t Table) bool
	// FirstNumber returns the first number in the shard of an ordered table that holds a key, as far as the splits are known.
	FirstNumber func(t Table, key []byte) uint64
	// OpenTables lists the tables of c's keyspace that have no authentication, by name. A key that may not list tables finds none.
	OpenTables func(ctx context.Context, c Client) ([]catalog.OpenTable, error)
	// CorrectIndex lists a table under the key for its format, and under no other.
	// If the client may not read the table's descriptor, it only makes sure that the table has some key.
	CorrectIndex func(ctx context.Context, c Client, name string) error
	// HoldHistory makes a table keep at least so much history for its stream, whatever its own period and the cluster's
	// setting are. A period of 0 ends that. It works at the quota, and can be repeated.
	HoldHistory func(ctx context.Context, t Table, period time.Duration) error
	// TrimStream is Table.Compact with 0, also for a table that has a stream.
	TrimStream func(ctx context.Context, t Table) error
	// OldestCursor returns the earliest position at which a table can be read, and from which it can be watched.
	OldestCursor func(ctx context.Context, t Table) (string, error)
	// PlaceOf returns the place of the route that has some keys, for Leaves. It is nil if they span several routes.
	PlaceOf func(t Table, keys kv.Interval) *shard.Place
	// ChangePages yields the changes of some keys in a keyspace or one shard, in order, up to op.To.
	// Unlike Client.RevisionsOf, it holds only one page at a time, however large a revision is.
	ChangePages func(ctx context.Context, c Client, op kv.Changes, keys kv.Interval, yield func([]kv.Event) error) error
	// Walk returns the next pairs of a range in ascending order, all from one shard, and the position after them. That is nil at
	// the end of the walk. It starts the walk again if the position is not one of this table. Like a range across shards, it
	// sees every transaction that was acknowledged before.
	Walk func(ctx context.Context, t Table, op kv.Range, from shardwalk.Position) (pairs []kv.KV, next *shardwalk.Position, err error)
	// Leaves calls do, concurrently, with the client of each shard that holds keys of a place, or of the whole table if under is nil.
	// If do returns the error that a shard gives once it has split, it is called for the children. If a restore has undone
	// splits, discard is called and the walk starts again. A leaf may then be an ancestor of the place.
	Leaves func(ctx context.Context, t Table, under *shard.Place, discard func(), do func(leaf shard.Place, c Client) error) error
}

var registered any

// Register is called by package client while it is initialised.
func Register[Client, Table any](h Hooks[Client, Table]) { registered = h }

// Registered returns the hooks of package client, which the caller must import.
func Registered[Client, Table any]() Hooks[Client, Table] { return registered.(Hooks[Client, Table]) }

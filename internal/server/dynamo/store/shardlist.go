package store

import (
	"context"
	"sync/atomic"
)

// StreamShard describes one of a stream's shards.
type StreamShard struct {
	ID, ParentID string // the second is empty unless the parent is a shard of the stream
	First, Last  string // sequence numbers; the second is empty while the shard is open
}

// ShardList is the shards of one stream that were created before some time. It does not change once it is shared.
type ShardList struct {
	Of     string        // names the stream, and the version of the schema
	Before int64         // in milliseconds; the agreed time of every leaf had reached it before the shards were read
	Shards []StreamShard // by ID; at most two for each shard of the table
}

// LastShardList returns the place for the last list that was read of any of the table's streams.
func (t *Table) LastShardList() *atomic.Pointer[ShardList] { return &t.shardList }

// AwaitTime waits until no shard of the table can split before a second. It fails if that would take long.
func (t *Table) AwaitTime(ctx context.Context, second int64) error {
	return t.rows.ControlPlane().AwaitTime(ctx, second)
}

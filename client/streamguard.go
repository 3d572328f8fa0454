package client

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// A stream's records are its table's history, and the replicas execute any compaction or change of a period that a client
// may send. A shard can also be opened as a plain keyspace, as by a gateway or by --keyspace. So Client.Execute, which all
// of these use, asks a shard for its stream's period before it sends an operation that would discard records.

// asStreamOwner returns the table for the two calls that are exempt: HoldHistory and TrimStream of TableControl.
func (t *Table) asStreamOwner() *Table {
	home := *t.home
	home.caller.ownsStream = true
	return t.through(&home)
}

// protectStream fails with ErrStreamHistory if op would compact a shard that has a stream, or shorten that stream's period.
func (c *Client) protectStream(ctx context.Context, op kv.Op) error {
	switch op := op.(type) {
	case kv.As:
		return c.AsLogin(op.User, op.Salt).protectStream(ctx, op.Op)
	case kv.InShard:
		return c.protectStream(ctx, op.Op)
	case kv.Compact:
		return c.refuseStreamAbove(ctx, 0)
	case kv.SetRetention:
		if op.Stream {
			return c.refuseStreamAbove(ctx, op.Millis)
		}
	}
	return nil
}

// refuseStreamAbove fails with ErrStreamHistory if c is of a shard whose stream needs more than so many milliseconds of history.
func (c *Client) refuseStreamAbove(ctx context.Context, millis int64) error {
	keyspace := string(c.current().conn.Name)
	if _, inTable := shard.HomeOf(keyspace); !inTable || c.caller.ownsStream {
		return nil
	}
	h, err := shardHistory(ctx, c)
	if _, refused := errors.AsType[kv.Code](err); err != nil && !refused { // a refusal is the operation's to report
		return err
	}
	if h.Stream > periodOf(millis) {
		return streamNeeds(keyspace, h)
	}
	return nil
}

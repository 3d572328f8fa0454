package client

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/kv"
)

// readLightly sends a read as the call k, without the checks and fallbacks of Execute.
func (c *Client) readLightly(ctx context.Context, op kv.Op, k *conn.Call) (result kv.Result, err error) {
	if k.Op, err = c.encode(ctx, op); err != nil {
		return result, err
	}
	return c.result(ctx, k)
}

// scanShard is Execute for a kv.Range or kv.Barrier that goes to every shard of a table. See kv.Scan.
func (c *Client) scanShard(ctx context.Context, op kv.Op, maxAge time.Duration) (kv.Result, error) {
	result, err := c.scanOnce(ctx, kv.Scan{Op: op}, maxAge)
	if locked, ok := result.Reply.(kv.ScanReply); ok {
		result, err = c.scanOnce(ctx, kv.Scan{Op: op, Ticket: locked.Ticket}, 0)
	}
	return c.orInParts(ctx, op, result, err)
}

func (c *Client) scanOnce(ctx context.Context, op kv.Scan, maxAge time.Duration) (kv.Result, error) {
	_, short := op.Op.(kv.Barrier)
	return c.readLightly(ctx, op, &conn.Call{Read: true, Exact: true, Short: short, Indexed: true, MaxAge: maxAge})
}

package client

import (
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/kv"
)

// plainReadsFor is how long a connection sends no kv.Scan or kv.ReadPart after a group did not know one.
const plainReadsFor = time.Minute

// readLightly sends a kv.Scan or a kv.ReadPart as the call k. Before protocol version 4 it fails
// with kv.CodeMalformed.
func (c *Client) readLightly(ctx context.Context, op kv.Op, k *conn.Call) (result kv.Result, err error) {
	if refused := c.reads.refusedLightRead.Load(); refused != nil && time.Since(*refused) < plainReadsFor {
		return result, refusedBy(kv.CodeMalformed)
	}
	if k.Op, err = c.encode(ctx, op); err != nil {
		return result, err
	}
	if result, err = c.result(ctx, k); errors.Is(err, kv.CodeMalformed) {
		c.reads.refusedLightRead.Store(new(time.Now()))
	}
	return result, err
}

// scanShard is Execute for a kv.Range or kv.Barrier that goes to every shard of a table. See kv.Scan.
func (c *Client) scanShard(ctx context.Context, op kv.Op, maxAge time.Duration) (kv.Result, error) {
	result, err := c.scanOnce(ctx, kv.Scan{Op: op}, maxAge)
	if locked, ok := result.Reply.(kv.ScanReply); ok {
		result, err = c.scanOnce(ctx, kv.Scan{Op: op, Ticket: locked.Ticket}, 0)
	}
	if errors.Is(err, kv.CodeMalformed) {
		return c.Execute(ctx, op)
	}
	return result, err
}

func (c *Client) scanOnce(ctx context.Context, op kv.Scan, maxAge time.Duration) (kv.Result, error) {
	_, short := op.Op.(kv.Barrier)
	return c.readLightly(ctx, op, &conn.Call{Read: true, Exact: true, Short: short, Indexed: true, MaxAge: maxAge})
}

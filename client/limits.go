package client

import (
	"bytes"
	"context"
	"errors"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// Limits reads the cluster's size limits. If no replica can be reached,
// it returns the limits last read, or those of protocol version 1.
func (c *Client) Limits(ctx context.Context) (kv.Limits, error) {
	c = c.current()
	if c.conn.Unreachable(ctx) {
		return c.knownLimits(), nil
	}
	limits, err := c.groupLimits(ctx)
	if err == nil {
		c.conn.Limits.Store(&limits)
	}
	return limits, err
}

// groupLimits reads the limits of c's group, which include its protocol version.
func (c *Client) groupLimits(ctx context.Context) (kv.Limits, error) {
	limits, _, err := replyOf[kv.Limits](c.read(ctx, kv.GetLimits{}.Encode(), false))
	return limits, err
}

func (c *Client) knownLimits() kv.Limits {
	if limits := c.conn.Limits.Load(); limits != nil {
		return *limits
	}
	return kv.LimitsAt(1, machine.Limits{})
}

// checkLimits refuses an operation that the store would not decode. It asks the cluster only
// about one that exceeds the known limits, which may have been raised.
func (c *Client) checkLimits(ctx context.Context, op []byte) error {
	_, err := c.knownLimits().DecodeOp(op)
	if errors.Is(err, kv.CodeTooLarge) || errors.Is(err, kv.CodeTooManyOps) {
		var limits kv.Limits
		if limits, err = c.Limits(ctx); err != nil {
			return err
		}
		_, err = limits.DecodeOp(op)
	}
	if code, refused := errors.AsType[kv.Code](err); refused {
		return refusedBy(code)
	}
	return nil
}

// isInShard reports whether an encoded operation is a kv.InShard, by its code.
func isInShard(op []byte) bool {
	return bytes.HasPrefix(op, kv.InShard{Op: kv.GetShard{}}.Encode()[:1])
}

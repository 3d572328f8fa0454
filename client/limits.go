package client

import (
	"context"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// Limits reads the cluster's size limits. If no replica can be reached,
// it returns the limits last read, or those of protocol version 1.
func (c *Client) Limits(ctx context.Context) (kv.Limits, error) {
	if c.unreachable(ctx) {
		return c.knownLimits(), nil
	}
	limits, _, err := replyOf[kv.Limits](c.read(ctx, kv.GetLimits{}.Encode(), false))
	if errors.Is(err, kv.CodeMalformed) {
		limits, err = kv.LimitsAt(1, machine.Limits{}), nil
	}
	if err == nil {
		c.limits.Store(&limits)
	}
	return limits, err
}

// unreachable reports whether the links to all replicas and possible coordinators have failed.
func (c *Client) unreachable(ctx context.Context) bool {
	if len(c.coordinators) > 0 {
		return false
	}
	c.settle(ctx)
	c.routing.Lock()
	defer c.routing.Unlock()
	return !slices.ContainsFunc(c.pool.peers, func(p *peer) bool { return p.Connected() || p.failed().text == "" })
}

func (c *Client) knownLimits() kv.Limits {
	if limits := c.limits.Load(); limits != nil {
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

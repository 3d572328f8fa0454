package revert

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// bounds are one shard at Span.At, at Span.Until and at the plan.
type bounds struct{ from, until, now client.Moment }

// known is false for a shard that a restore has brought back since the times were resolved.
func (b bounds) known() bool { return min(b.from.Revision, b.until.Revision, b.now.Revision) > 0 }

// resolve returns the bounds of each shard. Unless whole, one of them may have a part of a transaction across shards.
func (t *Target) resolve(ctx context.Context, h *header) (_ func(shard.Place) bounds, whole bool, _ error) {
	if t.table == nil {
		b, err := keyspaceBounds(ctx, t.client, h)
		return func(shard.Place) bounds { return b }, true, err
	}
	table := t.table.ControlPlane()
	from, err := table.MomentAt(ctx, h.keys(), h.At)
	if err != nil {
		return nil, false, err
	}
	var until *client.TableMoment
	if !h.Until.IsZero() {
		if until, err = table.MomentAt(ctx, h.keys(), h.Until); err != nil {
			return nil, false, err
		}
	}
	// If each shard ended at its own present, the plan could have half of a transaction that is running now.
	now, err := table.Present(ctx, h.keys(), from.Whole)
	if err != nil {
		return nil, false, err
	}
	if until == nil {
		until = now
	}
	of := func(p shard.Place) bounds { return bounds{from.Of(p), until.Of(p), now.Of(p)} }
	return of, from.Whole && until.Whole, nil
}

func keyspaceBounds(ctx context.Context, c *client.Client, h *header) (b bounds, err error) {
	if b.from, err = c.MomentAt(ctx, h.At); err != nil {
		return b, err
	}
	if !h.Until.IsZero() {
		if b.until, err = c.MomentAt(ctx, h.Until); err != nil {
			return b, err
		}
	}
	now, err := c.Execute(ctx, kv.Barrier{Keys: h.keys()}) // an acknowledged transaction may still be a lock
	b.now.Revision = now.Revision
	if h.Until.IsZero() {
		b.until = b.now
	}
	return b, err
}

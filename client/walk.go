package client

import (
	"context"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/shardwalk"
	"github.com/tagma-db/tagma/kv"
)

// Walk returns the next pairs of a range in ascending order, all from one shard, and the position after them. That is nil at
// the end of the walk. It starts the walk again if the position is not one of this table. Like a range across shards, it
// sees every transaction that was acknowledged before.
func (x TableControl) Walk(ctx context.Context, op kv.Range, from shardwalk.Position) ([]kv.KV, *shardwalk.Position, error) {
	t := x.table
	table := &t.tree.Load().table
	if !from.In(table) {
		from = shardwalk.Position{}
	}
	first := *t.home
	first.part = tablePart{table: t, point: shard.Point{Root: from.Root, Bits: from.Prefix}}
	var place shard.Place // of the shard that has answered
	page, err := follow(&first, func(c *Client) (kv.RangeReply, error) {
		place = c.part.node.Place
		rest := op
		if place.Within(from.Place()) && op.Contains(from.Key) {
			rest.Key = from.Key
		}
		rest.NoCount = true
		page, _, err := replyOf[kv.RangeReply](c.scanShard(ctx, rest, 0))
		return page, err
	})
	if err != nil {
		return nil, nil, t.explain(ctx, err)
	}
	if page.More {
		return page.KVs, shardwalk.At(table.ID, place, page.Next), nil
	}
	return page.KVs, shardwalk.After(table, place), nil
}

package client

import (
	"context"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// ReadAt sends a read to the shard that holds a point, and returns that shard's place. The point's root must exist.
func (x TableControl) ReadAt(ctx context.Context, p shard.Point, op kv.Op) (shard.Place, kv.Result, error) {
	t := x.table
	route := *t.home
	route.part = tablePart{table: t, point: p}
	var leaf shard.Place
	result, err := follow(&route, func(c *Client) (kv.Result, error) {
		leaf = c.part.node.Place
		if readsHistory(op) {
			return c.readPage(ctx, op, false)
		}
		return c.Execute(c.soon(ctx), op)
	})
	return leaf, result, t.explain(ctx, err)
}

// Revisions returns a revision of each shard that has every acknowledged write to some keys.
func (x TableControl) Revisions(ctx context.Context, keys kv.Interval) (map[shard.Place]int64, error) {
	t := x.table
	byNode, err := t.scanRevisions(ctx, kv.Range{Interval: keys}, nil)
	if err != nil {
		return nil, t.explain(ctx, err)
	}
	revisions := make(map[shard.Place]int64, len(byNode))
	for n, revision := range byNode {
		revisions[n.Place] = revision
	}
	return revisions, nil
}

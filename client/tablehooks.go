package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/tablehooks"
	"github.com/tagma-db/tagma/kv"
)

func init() {
	tablehooks.Register(tablehooks.Hooks[*Client, *Table]{
		CreateOrdered: createOrderedTable,
		ReadAt:        readAt,
		GetSince:      getSince,
		Revisions:     leafRevisions,
		IsOrdered:     (*Table).isOrdered,
		FirstNumber:   (*Table).firstNumber,
		CorrectIndex:  correctIndex,
		OpenTables:    openTables,
		Leaves:        eachLeaf,
		HoldHistory:   holdHistory,
		TrimStream:    trimStream,
		OldestCursor:  oldestCursor,
		PlaceOf:       (*Table).placeOf,
		ChangePages:   changePages,
		Walk:          walkShards,
	})
}

// getSince is tablehooks.Hooks.GetSince.
func getSince(ctx context.Context, t *Table, key []byte, maxAge time.Duration) (kv.KV, int64, error) {
	pair, revision, err := t.route(key).getSince(ctx, key, maxAge)
	return pair, revision, t.explain(ctx, err)
}

// placeOf is tablehooks.Hooks.PlaceOf.
func (t *Table) placeOf(keys kv.Interval) *shard.Place {
	if !t.layout.inOneRoute(keys) {
		return nil
	}
	return new(t.tree.Load().table.Locate(keys.Key).Place())
}

// changePages is tablehooks.Hooks.ChangePages.
func changePages(ctx context.Context, c *Client, op kv.Changes, keys kv.Interval, yield func([]kv.Event) error) error {
	for op.From.Revision <= op.To {
		next, err := c.changesOfSome(ctx, op, keys, func(events []kv.Event) error {
			return yield(slices.DeleteFunc(events, func(e kv.Event) bool { return !keys.Contains(e.KV.Key) }))
		})
		if err != nil {
			return err
		}
		op.From = kv.Position{Revision: next}
	}
	return nil
}

// eachLeaf is tablehooks.Hooks.Leaves.
func eachLeaf(ctx context.Context, t *Table, under *shard.Place, discard func(), do func(shard.Place, *Client) error) error {
	w := shardWalk{table: t, discard: discard, leaf: func(c *Client) error {
		if under != nil && !under.Overlaps(c.part.node.Place) {
			return nil
		}
		return do(c.part.node.Place, c)
	}}
	if under == nil {
		return t.explain(ctx, cmp.Or(w.all()...))
	}
	if under.Root < 0 || under.Root >= t.layout.Shards {
		return t.foreignCursor()
	}
	walk := func() []error {
		n := t.tree.Load().roots[under.Root]
		for children := n.children.Load(); children != nil && n.Depth < under.Depth; children = n.children.Load() {
			n = children[shard.Point{Bits: under.Prefix}.Bit(n.Depth)]
		}
		return w.from(n)
	}
	errs := walk()
	if slices.ContainsFunc(errs, isGone) {
		discard()
		errs = walk()
	}
	return t.explain(ctx, cmp.Or(errs...))
}

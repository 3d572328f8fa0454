package client

import (
	"bytes"
	"context"
	"time"

	"github.com/tagma-db/tagma/kv"
)

func byKey(a, b kv.KV) int { return bytes.Compare(a.Key, b.Key) }

func (t *Table) checkScan(op kv.Range) error {
	if max(op.Revision, op.MinMod, op.MaxMod, op.MinCreate, op.MaxCreate) > 0 || op.SortBy == kv.TargetMod || op.SortBy == kv.TargetCreate {
		return t.layout.crossRoute("each shard has its own revisions, so a range across routes cannot be read, filtered or sorted by revision")
	}
	if len(op.Key) == 0 {
		return refusedBy(kv.CodeEmptyKey)
	}
	return nil
}

// Pages is [Client.Pages] over all shards, merged in key order. Each shard is read at one
// revision, fixed at the start. It buffers two pages for each shard, and about 256 MiB at
// most; for any other order, and for descending keys without op.NoCount, it holds the whole result.
//
// It sees every transaction that was acknowledged before, but may see only a part of a
// concurrent one. To prevent that, read a [Table.Snapshot]. To watch the keys afterwards, use [Table.List].
func (t *Table) Pages(ctx context.Context, op kv.Range, yield func(page kv.RangeReply, revision int64) error) error {
	if t.layout.inOneRoute(op.Interval) {
		return t.explain(ctx, t.route(op.Key).Pages(ctx, op, yield))
	}
	at, err := t.scanRevisions(ctx, op, nil)
	if err == nil {
		err = t.scan(ctx, op, at, yield)
	}
	return t.explain(ctx, err)
}

// scan is Pages across routes, at the given revisions.
func (t *Table) scan(ctx context.Context, op kv.Range, at shardRevisions, yield pageSink) error {
	if err := t.checkScan(op); err != nil {
		return err
	}
	if streams(op) {
		return t.merge(ctx, op, at, func(page kv.RangeReply) error { return yield(page, 0) })
	}
	whole, err := t.sorted(ctx, op, at)
	if err != nil {
		return err
	}
	return yield(whole, 0)
}

func (t *Table) sorted(ctx context.Context, op kv.Range, at shardRevisions) (kv.RangeReply, error) {
	all := kv.Range{Interval: op.Interval, Before: op.Before, CountOnly: op.CountOnly, KeysOnly: op.KeysOnly && op.SortBy != kv.TargetValue}
	if wantsLastKeys(op) {
		last := all
		last.Descending, last.Limit = true, op.Limit+1
		return t.arranged(ctx, op, at, last)
	}
	return t.arranged(ctx, op, at, all)
}

// arranged answers op with the pairs and the count of another range.
func (t *Table) arranged(ctx context.Context, op kv.Range, at shardRevisions, source kv.Range) (kv.RangeReply, error) {
	var pairs []kv.KV
	var count int64
	err := t.merge(ctx, source, at, func(page kv.RangeReply) error {
		count, pairs = count+page.Count, best(op, append(pairs, page.KVs...))
		return nil
	})
	whole := op.Arrange(pairs)
	whole.Count = count
	if whole.More {
		whole.Next = pairs[op.Limit].Key // Arrange has sorted them
	}
	return whole, err
}

// firstPage is Range across routes.
func (t *Table) firstPage(ctx context.Context, op kv.Range, maxAge time.Duration) (kv.RangeReply, error) {
	if span, ok := t.orderedSpan(op); ok {
		return t.orderedPage(ctx, op, span, maxAge)
	}
	if streams(op) {
		page, _, err := t.mergedPage(ctx, op, nil, maxAge)
		return page, err
	}
	at, err := t.scanRevisions(ctx, op, nil)
	if err != nil {
		return kv.RangeReply{}, err
	}
	return t.sorted(ctx, op, at)
}

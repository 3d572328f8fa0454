package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/kv"
)

// tablePageKeys is the pairs in a page of Table.Range without a limit.
const tablePageKeys = 4096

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
	return orCounting(op, yield, func(op kv.Range, yield pageSink) error {
		if streams(op) {
			return t.merge(ctx, op, at, func(page kv.RangeReply) error { return yield(page, 0) })
		}
		whole, err := t.sorted(ctx, op, at)
		if err != nil {
			return err
		}
		return yield(whole, 0)
	})
}

func (t *Table) sorted(ctx context.Context, op kv.Range, at shardRevisions) (kv.RangeReply, error) {
	all := kv.Range{Interval: op.Interval, CountOnly: op.CountOnly, KeysOnly: op.KeysOnly && op.SortBy != kv.TargetValue}
	if wantsLastKeys(op) {
		last := all
		last.Descending, last.Limit = true, op.Limit+1
		if whole, err := t.arranged(ctx, op, at, last); !errors.Is(err, kv.CodeMalformed) { // as before protocol version 4
			return whole, err
		}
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
func (t *Table) firstPage(ctx context.Context, op kv.Range) (kv.RangeReply, error) {
	if streams(op) {
		page, _, err := t.mergedPage(ctx, op, nil)
		return page, err
	}
	at, err := t.scanRevisions(ctx, op, nil)
	if err != nil {
		return kv.RangeReply{}, err
	}
	return t.sorted(ctx, op, at)
}

// mergedPage merges one answer of each shard, in key order, into one of the same bounded size. It reads
// at a cursor or, if that is nil, at the present, and returns the revisions that it has read.
func (t *Table) mergedPage(ctx context.Context, op kv.Range, given tableCursor) (page kv.RangeReply, _ shardRevisions, _ error) {
	if err := t.checkScan(op); err != nil {
		return page, nil, err
	}
	at, order := shardRevisions{}, keyOrder(op.Descending)
	limit := cmp.Or(max(op.Limit, 0), tablePageKeys)
	if op.Part = false; op.Limit <= 0 { // each of many shards has only a few of the first keys
		op.Limit = int64(min(max(tablePageKeys*DefaultShards/t.tree.Load().size(), 64), tablePageKeys))
	}
	var mu sync.Mutex
	errs := shardWalk{table: t, limit: int(min(max(shardReads*tablePageKeys/op.Limit, shardReads), 4*shardReads)), leaf: func(c *Client) error {
		reply, revision, err := c.shardPage(ctx, op, given)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		at[c.part.node] = revision
		if page.More { // it ends there at the latest
			reply.KVs = slices.DeleteFunc(reply.KVs, func(pair kv.KV) bool { return order.compare(pair.Key, page.Next) >= 0 })
		}
		reply.KVs, reply.Next = detach(reply.KVs), bytes.Clone(reply.Next)
		page = mergePages(page, reply, limit, order)
		return nil
	}, discard: func() { page, at = kv.RangeReply{}, shardRevisions{} }}.all()
	return page, at, cmp.Or(errs...)
}

// shardPage is one shard's part of mergedPage.
func (c *Client) shardPage(ctx context.Context, op kv.Range, given tableCursor) (page kv.RangeReply, _ int64, err error) {
	if given == nil {
		return replyOf[kv.RangeReply](c.scanShard(ctx, op))
	}
	if op.Revision, err = given.revisionOf(ctx, c); err != nil {
		return page, 0, err
	}
	result, err := c.readPage(ctx, op, false)
	if mustCount(op, err) {
		op.NoCount = false
		result, err = c.readPage(ctx, op, false)
	}
	page, _, err = replyOf[kv.RangeReply](result, err)
	return page, op.Revision, err
}

// mergePages ends the result before the first key that either page has left out.
func mergePages(a, b kv.RangeReply, limit int64, order keyOrder) kv.RangeReply {
	if b.More && (!a.More || order.compare(b.Next, a.Next) < 0) {
		a.More, a.Next = true, b.Next
	}
	a.Count, a.KVs = a.Count+b.Count, slices.Concat(a.KVs, b.KVs)
	slices.SortFunc(a.KVs, func(x, y kv.KV) int { return order.compare(x.Key, y.Key) })
	size := 0
	for i, pair := range a.KVs {
		switch size += len(pair.Key) + len(pair.Value); {
		case a.More && order.compare(pair.Key, a.Next) >= 0:
		case int64(i) == limit || i > 0 && size > kv.MaxPayload:
			a.More, a.Next = true, pair.Key
		default:
			continue
		}
		a.KVs = a.KVs[:i]
		break
	}
	return a
}

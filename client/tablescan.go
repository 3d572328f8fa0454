package client

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/kv"
)

// tablePageKeys is the pairs in a page of Table.Range without a limit.
const tablePageKeys = 4096

func byKey(a, b kv.KV) int { return bytes.Compare(a.Key, b.Key) }

func inKeyOrder(op kv.Range) bool { return op.SortBy == kv.TargetKey && !op.Descending }

func (t *Table) checkScan(op kv.Range) error {
	if max(op.Revision, op.MinMod, op.MaxMod, op.MinCreate, op.MaxCreate) > 0 || op.SortBy == kv.TargetMod || op.SortBy == kv.TargetCreate {
		return t.layout.crossRoute("each shard has its own revisions, so a range across routes cannot be read, filtered or sorted by revision")
	}
	return nil
}

// Pages is [Client.Pages] over all shards, merged in key order. Each shard is read at one
// revision, fixed at the start. It buffers two pages for each shard, and about 256 MiB at
// most; for any other order it holds the whole result.
//
// It sees every transaction that was acknowledged before, but may see only a part of a
// concurrent one. To prevent that, read a [Table.Snapshot].
func (t *Table) Pages(ctx context.Context, op kv.Range, yield func(page kv.RangeReply, revision int64) error) error {
	if t.layout.inOneRoute(op.Interval) {
		return t.explain(ctx, t.route(op.Key).Pages(ctx, op, yield))
	}
	return t.explain(ctx, t.scan(ctx, op, nil, yield))
}

// scan is Pages across routes, at the given revisions or, if they are nil, at the present ones.
func (t *Table) scan(ctx context.Context, op kv.Range, at shardRevisions, yield func(kv.RangeReply, int64) error) error {
	if err := t.checkScan(op); err != nil {
		return err
	}
	if inKeyOrder(op) {
		return t.merge(ctx, op, at, func(page kv.RangeReply) error { return yield(page, 0) })
	}
	whole, err := t.sorted(ctx, op, at)
	if err != nil {
		return err
	}
	return yield(whole, 0)
}

func (t *Table) sorted(ctx context.Context, op kv.Range, at shardRevisions) (kv.RangeReply, error) {
	var pairs []kv.KV
	var count int64
	all := kv.Range{Interval: op.Interval, CountOnly: op.CountOnly, KeysOnly: op.KeysOnly && op.SortBy != kv.TargetValue}
	err := t.merge(ctx, all, at, func(page kv.RangeReply) error {
		count, pairs = count+page.Count, best(op, append(pairs, page.KVs...))
		return nil
	})
	whole := op.Arrange(pairs)
	whole.Count = count
	return whole, err
}

// firstPage merges one answer of each shard into one of the same bounded size.
func (t *Table) firstPage(ctx context.Context, op kv.Range) (page kv.RangeReply, _ error) {
	if err := t.checkScan(op); err != nil {
		return page, err
	} else if !inKeyOrder(op) {
		return t.sorted(ctx, op, nil)
	}
	limit := cmp.Or(max(op.Limit, 0), tablePageKeys)
	if op.Part = false; op.Limit <= 0 { // each of many shards has only a few of the first keys
		op.Limit = int64(min(max(tablePageKeys*DefaultShards/t.tree.Load().size(), 64), tablePageKeys))
	}
	var mu sync.Mutex
	errs := shardWalk{table: t, limit: int(min(max(shardReads*tablePageKeys/op.Limit, shardReads), 4*shardReads)), leaf: func(c *Client) error {
		reply, _, err := replyOf[kv.RangeReply](c.scanShard(ctx, op))
		mu.Lock()
		defer mu.Unlock()
		if page.More { // it ends there at the latest
			reply.KVs = slices.DeleteFunc(reply.KVs, func(pair kv.KV) bool { return bytes.Compare(pair.Key, page.Next) >= 0 })
		}
		reply.KVs, reply.Next = detach(reply.KVs), bytes.Clone(reply.Next)
		page = mergePages(page, reply, limit)
		return err
	}, discard: func() { page = kv.RangeReply{} }}.all()
	return page, cmp.Or(errs...)
}

// mergePages ends the result before the first key that either page has left out.
func mergePages(a, b kv.RangeReply, limit int64) kv.RangeReply {
	if b.More && (!a.More || bytes.Compare(b.Next, a.Next) < 0) {
		a.More, a.Next = true, b.Next
	}
	a.Count, a.KVs = a.Count+b.Count, slices.Concat(a.KVs, b.KVs)
	slices.SortFunc(a.KVs, byKey)
	size := 0
	for i, pair := range a.KVs {
		switch size += len(pair.Key) + len(pair.Value); {
		case a.More && bytes.Compare(pair.Key, a.Next) >= 0:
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

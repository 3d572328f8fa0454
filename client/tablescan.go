package client

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/kv"
)

const (
	tablePageKeys = 4096 // pairs in a page of Table.Range without a limit
	shardReads    = 4    // first pages that one scan requests at once
)

func byKey(a, b kv.KV) int { return bytes.Compare(a.Key, b.Key) }

func inKeyOrder(op kv.Range) bool { return op.SortBy == kv.TargetKey && !op.Descending }

func (t *Table) checkScan(op kv.Range) error {
	if max(op.Revision, op.MinMod, op.MaxMod, op.MinCreate, op.MaxCreate) > 0 || op.SortBy == kv.TargetMod || op.SortBy == kv.TargetCreate {
		return t.layout.crossRoute("each shard has its own revisions, so a range across routes cannot be read, filtered or sorted by revision")
	}
	return nil
}

// Pages is [Client.Pages] over all shards, merged in key order. Each shard is read at one
// revision, fixed at the start. It buffers about two pages for each shard; for any other
// order it holds the whole result.
func (t *Table) Pages(ctx context.Context, op kv.Range, yield func(page kv.RangeReply, revision int64) error) error {
	if t.layout.inOneRoute(op.Interval) {
		return t.explain(ctx, t.shard(op.Key).Pages(ctx, op, yield))
	}
	if err := t.checkScan(op); err != nil {
		return err
	}
	if inKeyOrder(op) {
		return t.explain(ctx, t.merge(ctx, op, func(page kv.RangeReply) error { return yield(page, 0) }))
	}
	whole, err := t.sorted(ctx, op)
	if err != nil {
		return t.explain(ctx, err)
	}
	return yield(whole, 0)
}

func (t *Table) sorted(ctx context.Context, op kv.Range) (kv.RangeReply, error) {
	var pairs []kv.KV
	var count int64
	all := kv.Range{Interval: op.Interval, CountOnly: op.CountOnly, KeysOnly: op.KeysOnly && op.SortBy != kv.TargetValue}
	err := t.merge(ctx, all, func(page kv.RangeReply) error {
		count, pairs = count+page.Count, best(op, append(pairs, page.KVs...))
		return nil
	})
	whole := op.Arrange(pairs)
	whole.Count = count
	return whole, err
}

// shardScan is one shard's part of a merged scan.
type shardScan struct {
	pages chan kv.RangeReply // closed at the end, also after an error
	pairs []kv.KV            // received and not yet merged
}

// fill waits for pairs, and reports whether there are any. It adds counts to total.
func (s *shardScan) fill(total *kv.RangeReply) bool {
	for len(s.pairs) == 0 {
		page, ok := <-s.pages
		if !ok {
			return false
		}
		s.pairs, total.Count, total.More = page.KVs, total.Count+page.Count, total.More || page.More
	}
	return true
}

func (s *shardScan) read(ctx context.Context, c *Client, op kv.Range, starting chan struct{}) (err error) {
	if op.Revision, err = c.currentRevision(ctx); err != nil {
		return err
	}
	starting <- struct{}{}
	started := sync.OnceFunc(func() { <-starting })
	defer started()
	return c.pages(ctx, op, op.Revision, func(page kv.RangeReply, _ int64) error {
		started()
		select {
		case s.pages <- page:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// merge yields pages in key order. The last has no pairs, and carries Count and More.
func (t *Table) merge(ctx context.Context, op kv.Range, yield func(kv.RangeReply) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	scans, starting := make([]*shardScan, len(t.shards)), make(chan struct{}, shardReads)
	for i, c := range t.shards {
		s := &shardScan{pages: make(chan kv.RangeReply)}
		scans[i] = s
		go func() {
			defer close(s.pages)
			if err := s.read(ctx, c, op, starting); err != nil {
				cancel(err)
			}
		}()
	}
	var total kv.RangeReply
	for sent := int64(0); ; {
		scans = slices.DeleteFunc(scans, func(s *shardScan) bool { return !s.fill(&total) })
		if ctx.Err() != nil {
			return context.Cause(ctx)
		} else if len(scans) == 0 {
			return yield(total)
		}
		pairs := takeSmallest(scans)
		if op.Limit > 0 && int64(len(pairs)) > op.Limit-sent {
			pairs, total.More = pairs[:op.Limit-sent], true
		}
		if sent += int64(len(pairs)); len(pairs) > 0 {
			if err := yield(kv.RangeReply{KVs: pairs}); err != nil {
				return err
			}
		}
	}
}

// takeSmallest takes pairs in key order until one scan needs another page.
func takeSmallest(scans []*shardScan) (pairs []kv.KV) {
	for {
		s := slices.MinFunc(scans, func(a, b *shardScan) int { return bytes.Compare(a.pairs[0].Key, b.pairs[0].Key) })
		if pairs, s.pairs = append(pairs, s.pairs[0]), s.pairs[1:]; len(s.pairs) == 0 {
			return pairs
		}
	}
}

// firstPage merges one answer of each shard into one of the same bounded size.
func (t *Table) firstPage(ctx context.Context, op kv.Range) (page kv.RangeReply, _ error) {
	if err := t.checkScan(op); err != nil {
		return page, err
	} else if !inKeyOrder(op) {
		return t.sorted(ctx, op)
	}
	op.Part, op.Limit = false, cmp.Or(max(op.Limit, 0), tablePageKeys)
	var mu sync.Mutex
	reading := make(chan struct{}, shardReads)
	errs := eachShard(t.shards, func(_ int, c *Client) error {
		reading <- struct{}{}
		defer func() { <-reading }()
		reply, _, err := c.Range(ctx, op)
		mu.Lock()
		defer mu.Unlock()
		page = mergePages(page, reply, op.Limit)
		return err
	})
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

package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tagma-db/tagma/kv"
)

const (
	// tablePageKeys is the pairs in a page of Table.Range without a limit.
	tablePageKeys = 4096
	// tablePageBytes is about what the first answers of all shards may take together.
	tablePageBytes = 2 * kv.MaxPayload
	// tablePageAttempts bounds how often a page at the present starts again.
	tablePageAttempts = 4
)

// mergedPage returns one page in key order, of the same bounded size as a keyspace's. It reads
// at a cursor or, if that is nil, at the present, and returns the revisions that it has read.
func (t *Table) mergedPage(ctx context.Context, op kv.Range, given tableCursor, maxAge time.Duration) (page kv.RangeReply, at shardRevisions, err error) {
	if err := t.checkScan(op); err != nil {
		return page, nil, err
	}
	op.Part, op.Limit = false, cmp.Or(max(op.Limit, 0), tablePageKeys)
	for range tablePageAttempts {
		m := tableMerge{table: t, op: op, onePage: true, maxAge: maxAge, turns: make(chan struct{}, shardReads)}
		if page, at, err = m.open(ctx, given); err != nil {
			break
		}
		// A compaction or a restore may take a revision away between two answers of a shard.
		if err = m.fillPage(ctx, &page); given != nil || !errors.Is(err, kv.CodeCompacted) && !isGone(err) {
			break
		}
		maxAge = 0
	}
	return page, at, err
}

// open starts the scans of one page, and returns that page with only its count. The first answer of
// a shard also gives its revision and its count, so that most pages take one call to each shard.
func (m *tableMerge) open(ctx context.Context, given tableCursor) (page kv.RangeReply, at shardRevisions, _ error) {
	var mu sync.Mutex
	var held int // bytes of all scans
	at = shardRevisions{}
	atOnce := min(max(shardReads*tablePageKeys/m.share(), shardReads), 4*shardReads)
	errs := shardWalk{table: m.table, limit: int(atOnce), leaf: func(c *Client) error {
		op, room := m.op, m.shardBytes()
		op.Limit = m.fitting(m.share(), room)
		reply, revision, err := c.shardPage(ctx, op, given, m.maxAge)
		if err != nil {
			return err
		}
		s := &shardScan{pager: pager{c: c, maxAge: m.maxAge}, revision: revision}
		first := m.trim(op.Interval, reply, room)
		mu.Lock()
		defer mu.Unlock()
		if last := len(first.pairs) - 1; last >= 0 && pairSize(&first.pairs[last]) > room && held >= kv.MaxPayload {
			first = m.cut(op.Interval, first.pairs, last) // one long pair from each of many shards would be too much
		}
		held += pairsSize(first.pairs)
		at[c.part.node], page.Count = revision, page.Count+reply.Count
		if m.accept(s, first); s.firstKey() != nil {
			m.insert(s)
		}
		return nil
	}, discard: func() { page, at, held, m.scans = kv.RangeReply{}, shardRevisions{}, 0, nil }}.all()
	return page, at, cmp.Or(errs...)
}

// fillPage merges the open scans into a page.
func (m *tableMerge) fillPage(ctx context.Context, page *kv.RangeReply) error {
	defer m.reads.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	err := m.yieldPairs(ctx, func(part kv.RangeReply) error {
		page.KVs = append(page.KVs, detach(part.KVs)...)
		return nil
	})
	if len(m.scans) > 0 {
		page.More, page.Next = true, bytes.Clone(m.scans[0].firstKey())
	}
	return err
}

// shardPage is a shard's first answer for a page.
func (c *Client) shardPage(ctx context.Context, op kv.Range, given tableCursor, maxAge time.Duration) (page kv.RangeReply, _ int64, err error) {
	if given == nil {
		return replyOf[kv.RangeReply](c.scanShard(ctx, op, maxAge))
	}
	if op.Revision, err = given.revisionOf(ctx, c); err != nil {
		return page, 0, err
	}
	page, _, err = (&pager{c: c}).readRange(ctx, op, false, false)
	return page, op.Revision, err
}

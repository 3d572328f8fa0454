package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/kv"
)

const (
	// scanBytes is what one page of each shard may take together. A scan holds at most two.
	scanBytes  = 128 << 20
	shardReads = 4 // full pages that one scan requests at once; of smaller ones, more
)

// shardScan is one shard's part of a merged scan.
type shardScan struct {
	pager    pager
	revision int64
	rest     *kv.Interval  // the keys that are not in pairs or merged; nil: there are none
	pairs    []kv.KV       // received and not yet merged
	more     bool          // rest is known to have a key
	next     chan scanPage // the first page of rest
}

type scanPage struct {
	pairs []kv.KV
	rest  *kv.Interval
	more  bool // rest is known to have a key
	err   error
}

// tableMerge reads an interval from several shards in key order, each at a fixed revision. If
// a shard splits meanwhile, its children have that revision too, and take its place.
type tableMerge struct {
	table *Table
	op    kv.Range
	scans []*shardScan // that have pairs, by their first key

	received  int64        // pairs
	pageBytes int          // of one shard
	pairBytes atomic.Int64 // the mean in a recent page
	turns     chan struct{}
	reads     sync.WaitGroup // they use the caller's keys, so they must end before the call does
}

// scanRevisions returns the revisions at which to read across routes: a cursor's, or if that is nil, the present ones.
func (t *Table) scanRevisions(ctx context.Context, op kv.Range, given tableCursor) (shardRevisions, error) {
	if err := t.checkScan(op); err != nil {
		return nil, err
	}
	return t.revisions(func(c *Client) (int64, error) {
		if given != nil {
			return given.revisionOf(ctx, c)
		}
		return c.settledRevision(ctx, op.Interval)
	})
}

// merge yields pages in key order, which may descend from protocol version 4 on. The last has no
// pairs, and carries Count and More.
func (t *Table) merge(ctx context.Context, op kv.Range, at shardRevisions, yield func(kv.RangeReply) error) error {
	var scans []*shardScan
	for n, revision := range at {
		scans = append(scans, &shardScan{pager: pager{c: t.home.shardClient(t, n, withHeader)}, revision: revision, rest: &op.Interval})
	}
	return t.mergeScans(ctx, op, scans, yield)
}

// settledRevision returns a revision that has every acknowledged write to some keys. That of a
// transaction across keyspaces may still be a lock, which a read at a revision would ignore.
func (c *Client) settledRevision(ctx context.Context, keys kv.Interval) (int64, error) {
	result, err := c.scanShard(c.Soon(ctx), kv.Barrier{Keys: keys})
	if errors.Is(err, kv.CodeMalformed) { // there are no locks before protocol version 3
		return c.currentRevision(ctx)
	}
	return result.Revision, err
}

func (t *Table) mergeScans(ctx context.Context, op kv.Range, scans []*shardScan, yield func(kv.RangeReply) error) error {
	m := tableMerge{table: t, op: op, scans: scans, pageBytes: min(max(scanBytes/len(scans), 1), kv.MaxPayload)}
	m.turns = make(chan struct{}, min(shardReads*kv.MaxPayload/m.pageBytes, shardsAtOnce))
	defer m.reads.Wait()
	reading, stop := context.WithCancel(ctx)
	defer stop()
	var sent int64
	if !op.CountOnly {
		var err error
		if sent, err = m.yieldPairs(reading, yield); err != nil {
			return cmp.Or(ctx.Err(), err)
		}
	}
	if omitsCount(op) {
		more, err := m.hasMore(reading)
		if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		return yield(kv.RangeReply{More: more})
	}
	stop()
	unread, err := m.countRest(ctx)
	if err != nil {
		return err
	}
	count := m.received + unread
	return yield(kv.RangeReply{Count: count, More: !op.CountOnly && count > sent})
}

// yieldPairs ends at the limit, or with the last key.
func (m *tableMerge) yieldPairs(ctx context.Context, yield func(kv.RangeReply) error) (sent int64, err error) {
	empty := m.scans
	m.scans = nil
	for _, s := range empty {
		m.request(ctx, s)
	}
	for {
		if err := m.refill(ctx, empty); err != nil || len(m.scans) == 0 {
			return sent, err
		}
		var pairs []kv.KV
		for empty = nil; empty == nil && (m.op.Limit <= 0 || sent < m.op.Limit); sent++ {
			s := m.scans[0]
			if pairs, s.pairs = append(pairs, s.pairs[0]), s.pairs[1:]; len(s.pairs) > 0 {
				m.moveBack()
			} else {
				empty, m.scans = []*shardScan{s}, m.scans[1:]
			}
		}
		if err := yield(kv.RangeReply{KVs: pairs}); err != nil {
			return sent, err
		}
		if sent == m.op.Limit {
			m.scans = append(m.scans, empty...)
			return sent, nil
		}
	}
}

// hasMore reports whether a key follows those that were yielded.
func (m *tableMerge) hasMore(ctx context.Context) (bool, error) {
	if slices.ContainsFunc(m.scans, func(s *shardScan) bool { return len(s.pairs) > 0 || s.more }) {
		return true, nil
	}
	empty := m.scans // their rest may have only deleted keys
	m.scans = nil
	err := m.refill(ctx, empty)
	return len(m.scans) > 0, err
}

// moveBack puts the first scan where it belongs among the others.
func (m *tableMerge) moveBack() {
	s, order := m.scans[0], keyOrder(m.op.Descending)
	i, _ := slices.BinarySearchFunc(m.scans[1:], s, func(a, b *shardScan) int { return order.compare(a.pairs[0].Key, b.pairs[0].Key) })
	copy(m.scans, m.scans[1:i+1])
	m.scans[i] = s
}

// refill waits until each of the scans has pairs again, or has ended.
func (m *tableMerge) refill(ctx context.Context, empty []*shardScan) error {
	for len(empty) > 0 {
		s := empty[0]
		if empty = empty[1:]; s.rest == nil {
			continue
		}
		switch page := <-s.next; {
		case isSplit(page.err):
			for _, n := range s.pager.c.part.node.children.Load() {
				child := &shardScan{pager: pager{c: s.pager.c.shardClient(m.table, n, withHeader)}, revision: s.revision, rest: s.rest}
				m.request(ctx, child)
				empty = append(empty, child)
			}
		case page.err != nil:
			return page.err
		default:
			s.pairs, s.rest, s.more, m.received = page.pairs, page.rest, page.more, m.received+int64(len(page.pairs))
			if m.op.Limit <= 0 || int64(len(s.pairs)) < m.op.Limit || !s.more { // otherwise these pairs suffice
				m.request(ctx, s)
			}
			if len(s.pairs) == 0 {
				empty = append(empty, s)
			} else {
				m.scans = slices.Insert(m.scans, 0, s)
				m.moveBack()
			}
		}
	}
	return nil
}

// request starts to read a scan's next page, if it has one.
func (m *tableMerge) request(ctx context.Context, s *shardScan) {
	if s.rest == nil {
		return
	}
	op := kv.Range{Interval: *s.rest, Revision: s.revision, Limit: m.op.Limit, KeysOnly: m.op.KeysOnly, Part: true,
		Descending: m.op.Descending, NoCount: m.op.NoCount || m.op.Descending}
	later, next := s.next != nil, make(chan scanPage, 1)
	s.next = next
	m.reads.Go(func() {
		select {
		case m.turns <- struct{}{}:
			defer func() { <-m.turns }()
			next <- m.read(ctx, &s.pager, op, later)
		case <-ctx.Done():
			next <- scanPage{err: errReadsPending}
		}
	})
}

// read returns a page of at most pageBytes, or of one pair.
func (m *tableMerge) read(ctx context.Context, p *pager, op kv.Range, later bool) scanPage {
	small := m.pageBytes < kv.MaxPayload
	if fit := 1 + int64(m.pageBytes)/max(m.pairBytes.Load(), int64(pairSize(&kv.KV{}))); small && (op.Limit <= 0 || fit < op.Limit) {
		op.Limit = fit
	}
	reply, _, err := p.readRange(ctx, op, false, later && !small)
	from := func(key []byte) *kv.Interval { return new(keyOrder(op.Descending).from(op.Interval, key)) }
	page := scanPage{pairs: reply.KVs, more: reply.More, err: err}
	if reply.More {
		page.rest = from(reply.Next)
	} else if len(reply.Rest) > 0 {
		page.rest = from(reply.Rest)
	}
	if !small || len(page.pairs) == 0 {
		return page
	}
	size, kept := 0, 0
	for ; kept < len(page.pairs) && size < m.pageBytes; kept++ {
		size += pairSize(&page.pairs[kept])
	}
	if m.pairBytes.Store(int64(size / kept)); kept < len(page.pairs) {
		page.pairs, page.rest, page.more = detach(page.pairs[:kept]), from(page.pairs[kept].Key), true
	}
	return page
}

// countRest counts the keys that the scans have not received.
func (m *tableMerge) countRest(ctx context.Context) (int64, error) {
	var count atomic.Int64
	turns := make(chan struct{}, shardsAtOnce)
	errs := make([]error, len(m.scans))
	var running sync.WaitGroup
	for i, s := range m.scans {
		if s.rest == nil {
			continue
		}
		op := kv.Range{Interval: *s.rest, Revision: s.revision, CountOnly: true}
		w := shardWalk{table: m.table, leaf: func(c *Client) error {
			var keys int64 // count only if the shard does not split before the end
			err := (&pager{c: c}).pages(ctx, op, op.Revision, func(page kv.RangeReply, _ int64) error {
				keys += page.Count
				return nil
			})
			if err == nil {
				count.Add(keys)
			}
			return err
		}}
		running.Go(func() { errs[i] = cmp.Or(w.visit(s.pager.c.part.node, turns)...) })
	}
	running.Wait()
	return count.Load(), cmp.Or(errs...)
}

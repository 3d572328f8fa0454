package client

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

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
	restKey  []byte        // the first key of rest; nil: it is not known to have one
	pairs    []kv.KV       // received and not yet merged
	next     chan scanPage // the first page of rest; nil: it is not requested

	pages, receivedBytes int
	received             int64 // pairs
}

// firstKey returns the first key that is not merged, or nil if none is known.
func (s *shardScan) firstKey() []byte {
	if len(s.pairs) > 0 {
		return s.pairs[0].Key
	}
	return s.restKey
}

type scanPage struct {
	pairs   []kv.KV
	rest    *kv.Interval
	restKey []byte
	err     error
}

// tableMerge reads an interval from several shards in key order, each at a fixed revision. If
// a shard splits meanwhile, its children have that revision too, and take its place.
//
// Any one shard may have all keys up to a limit, but to ask each for that many would multiply the
// cost by the number of shards. So the merge asks each for a little more than its share. It asks a shard again
// only when that has the very next key, and then for twice what it has sent so far. For example, for 1,000
// keys each of 64 shards sends 24. A shard that has them all goes on with 48, 144, 432 and the last 352.
type tableMerge struct {
	table *Table
	op    kv.Range
	scans []*shardScan // by their first key; only the first may not know its own
	// onePage ends the merge at the size of an answer. It reads no Parts, so every scan knows its first key.
	onePage bool
	maxAge  time.Duration // of one page; see Table.RangeStale
	shards  int           // that are merged; 0: all that are known of the table, which become more as the merge finds splits

	received, sent int64        // pairs
	sentBytes      int          // of keys and values
	pairBytes      atomic.Int64 // the mean in a recent page
	turns          chan struct{}
	reads          sync.WaitGroup // they use the caller's keys, so they must end before the call does
}

func (m *tableMerge) shardCount() int { return cmp.Or(m.shards, m.table.tree.Load().size()) }

// share is the pairs for which a shard is first asked, or 0 without a limit. It is two standard
// deviations above the mean, so that few shards have more if the keys are spread at random.
func (m *tableMerge) share() int64 {
	limit := max(m.op.Limit, 0)
	mean := float64(limit) / float64(m.shardCount())
	if share := math.Ceil(mean + 2*math.Sqrt(mean)); share < float64(limit) {
		return int64(share)
	}
	return limit
}

// shardBytes is the memory for a page of one shard.
func (m *tableMerge) shardBytes() int {
	total := scanBytes
	if m.onePage {
		total = tablePageBytes
	}
	return min(max(total/m.shardCount(), 1), kv.MaxPayload)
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

// merge yields pages in key order, which may descend. The last has no
// pairs, and carries Count and More.
func (t *Table) merge(ctx context.Context, op kv.Range, at shardRevisions, yield func(kv.RangeReply) error) error {
	var scans []*shardScan
	for n, revision := range at {
		scans = append(scans, &shardScan{pager: pager{c: t.oneOfMany(n, withHeader)}, revision: revision, rest: &op.Interval})
	}
	return t.mergeScans(ctx, op, scans, yield)
}

// settledRevision returns a revision that has every acknowledged write to some keys. That of a
// transaction across keyspaces may still be a lock, which a read at a revision would ignore.
func (c *Client) settledRevision(ctx context.Context, keys kv.Interval) (int64, error) {
	result, err := c.scanShard(c.soon(ctx), kv.Barrier{Keys: keys}, 0)
	return result.Revision, err
}

func (t *Table) mergeScans(ctx context.Context, op kv.Range, scans []*shardScan, yield func(kv.RangeReply) error) error {
	m := tableMerge{table: t, op: op, scans: scans, shards: len(scans)}
	m.turns = make(chan struct{}, min(shardReads*kv.MaxPayload/m.shardBytes(), shardsAtOnce))
	defer m.reads.Wait()
	reading, stop := context.WithCancel(ctx)
	defer stop()
	if !op.CountOnly {
		err := m.refill(reading, len(scans))
		if err == nil {
			err = m.yieldPairs(reading, yield)
		}
		if err != nil {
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
	return yield(kv.RangeReply{Count: count, More: !op.CountOnly && count > m.sent})
}

// yieldPairs ends at the limit, or with the last key.
func (m *tableMerge) yieldPairs(ctx context.Context, yield func(kv.RangeReply) error) (err error) {
	for err == nil && m.wantsMore() {
		if len(m.scans[0].pairs) == 0 {
			err = m.refill(ctx, 1)
		} else {
			err = yield(kv.RangeReply{KVs: m.takePairs()})
		}
	}
	return err
}

func (m *tableMerge) wantsMore() bool {
	if len(m.scans) == 0 || m.op.Limit > 0 && m.sent == m.op.Limit {
		return false
	}
	next := m.scans[0].pairs
	return !m.onePage || m.sent == 0 || len(next) == 0 || m.sentBytes+len(next[0].Key)+len(next[0].Value) <= kv.MaxPayload
}

// takePairs merges the received pairs until it needs another page of a shard, or a shard has ended.
func (m *tableMerge) takePairs() (pairs []kv.KV) {
	for m.wantsMore() && len(m.scans[0].pairs) > 0 {
		s := m.scans[0]
		m.sent, m.sentBytes = m.sent+1, m.sentBytes+len(s.pairs[0].Key)+len(s.pairs[0].Value)
		if pairs, s.pairs = append(pairs, s.pairs[0]), s.pairs[1:]; s.firstKey() != nil {
			m.moveBack()
		} else if s.rest == nil {
			m.scans = m.scans[1:]
			break
		}
	}
	return pairs
}

// hasMore reports whether a key follows those that were yielded.
func (m *tableMerge) hasMore(ctx context.Context) (bool, error) {
	if slices.ContainsFunc(m.scans, func(s *shardScan) bool { return s.firstKey() != nil }) {
		return true, nil
	}
	err := m.refill(ctx, len(m.scans)) // their rest may have only deleted keys
	return len(m.scans) > 0, err
}

// moveBack puts the first scan where it belongs among the others.
func (m *tableMerge) moveBack() {
	s, order := m.scans[0], keyOrder(m.op.Descending)
	i, _ := slices.BinarySearchFunc(m.scans[1:], s, func(a, b *shardScan) int { return order.compare(a.firstKey(), b.firstKey()) })
	copy(m.scans, m.scans[1:i+1])
	m.scans[i] = s
}

func (m *tableMerge) insert(s *shardScan) {
	m.scans = slices.Insert(m.scans, 0, s)
	m.moveBack()
}

// refill waits until each of the first n scans has pairs again, or has ended.
func (m *tableMerge) refill(ctx context.Context, n int) error {
	empty := slices.Clone(m.scans[:n])
	m.scans = m.scans[n:]
	for _, s := range empty {
		m.request(ctx, s)
	}
	for len(empty) > 0 {
		s := empty[0]
		if empty = empty[1:]; s.rest == nil {
			continue
		}
		switch page := <-s.next; {
		case isSplit(page.err):
			for _, n := range s.pager.c.part.node.children.Load() {
				child := &shardScan{pager: pager{c: m.table.oneOfMany(n, withHeader)}, revision: s.revision, rest: s.rest}
				m.request(ctx, child)
				empty = append(empty, child)
			}
		case page.err != nil:
			return page.err
		default:
			if m.accept(s, page); m.readsAhead(s) {
				m.request(ctx, s)
			}
			if len(s.pairs) == 0 {
				empty = append(empty, s)
			} else {
				m.insert(s)
			}
		}
	}
	return nil
}

func (m *tableMerge) accept(s *shardScan, page scanPage) {
	s.pairs, s.rest, s.restKey, s.next = page.pairs, page.rest, page.restKey, nil
	s.pages, s.received, s.receivedBytes = s.pages+1, s.received+int64(len(s.pairs)), s.receivedBytes+pairsSize(s.pairs)
	m.received += int64(len(s.pairs))
}

// readsAhead reports whether a scan's next page is likely to be needed.
func (m *tableMerge) readsAhead(s *shardScan) bool {
	return len(s.pairs) == 0 || !m.onePage && (m.op.Limit <= 0 || s.received < m.share())
}

// request starts to read a scan's next page, if it has one that is not requested yet.
func (m *tableMerge) request(ctx context.Context, s *shardScan) {
	if s.rest == nil || s.next != nil {
		return
	}
	op := kv.Range{Interval: *s.rest, Revision: s.revision, Before: m.op.Before, KeysOnly: m.op.KeysOnly, Part: !m.onePage,
		Descending: m.op.Descending, NoCount: m.op.NoCount || m.op.Descending || m.onePage}
	if m.op.Limit > 0 {
		op.Limit = max(min(max(m.share(), 2*s.received), m.op.Limit-m.sent), 1)
	}
	room, later, next := m.shardBytes(), s.pages > 0, make(chan scanPage, 1)
	if m.onePage { // all that the scan has received is in the page, whose size therefore bounds the sum
		room = max(room, 2*s.receivedBytes)
	}
	s.next = next
	m.reads.Go(func() {
		select {
		case m.turns <- struct{}{}:
			defer func() { <-m.turns }()
			next <- m.read(ctx, &s.pager, op, room, later)
		case <-ctx.Done():
			next <- scanPage{err: errReadsPending}
		}
	})
}

// read returns a page of about room bytes at most, or of one pair.
func (m *tableMerge) read(ctx context.Context, p *pager, op kv.Range, room int, later bool) scanPage {
	op.Limit = m.fitting(op.Limit, room)
	reply, _, err := p.readRange(ctx, op, false, op.Part && later && room >= kv.MaxPayload)
	if err != nil {
		return scanPage{err: err}
	}
	return m.trim(op.Interval, reply, room)
}

// fitting lowers a limit to the pairs that are likely to fill room bytes.
func (m *tableMerge) fitting(limit int64, room int) int64 {
	if fit := 1 + int64(room)/max(m.pairBytes.Load(), int64(pairSize(&kv.KV{}))); room < kv.MaxPayload && (limit <= 0 || fit < limit) {
		return fit
	}
	return limit
}

// trim ends a shard's answer for some keys with the pair that fills room bytes.
func (m *tableMerge) trim(keys kv.Interval, reply kv.RangeReply, room int) scanPage {
	if room < kv.MaxPayload && len(reply.KVs) > 0 {
		size, kept := 0, 0
		for ; kept < len(reply.KVs) && size < room; kept++ {
			size += pairSize(&reply.KVs[kept])
		}
		if m.pairBytes.Store(int64(size / kept)); kept < len(reply.KVs) {
			return m.cut(keys, reply.KVs, kept)
		}
	}
	page, order := scanPage{pairs: reply.KVs}, keyOrder(m.op.Descending)
	if reply.More {
		page.rest, page.restKey = new(order.from(keys, reply.Next)), reply.Next
	} else if len(reply.Rest) > 0 {
		page.rest = new(order.from(keys, reply.Rest))
	}
	return page
}

// cut returns a page of the first n pairs, which does not keep the others in memory.
func (m *tableMerge) cut(keys kv.Interval, pairs []kv.KV, n int) scanPage {
	return scanPage{pairs: detach(pairs[:n]), rest: new(keyOrder(m.op.Descending).from(keys, pairs[n].Key)), restKey: bytes.Clone(pairs[n].Key)}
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
		op := kv.Range{Interval: *s.rest, Revision: s.revision, Before: m.op.Before, CountOnly: true}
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

package client

import (
	"bytes"
	"context"
	"math"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

// Pages reads a range that may be longer than one answer, all at one revision, and calls
// yield with each part and the store's revision. The counts of all parts make the whole.
// One that is in another order than that of its keys, and longer than an answer, is
// gathered and sorted here. ctx is for the whole: no part takes longer than the client's time-out.
//
// With op.NoCount, it ends at the limit, and reads descending keys page by page too.
func (c *Client) Pages(ctx context.Context, op kv.Range, yield func(page kv.RangeReply, revision int64) error) error {
	return (&pager{c: c}).all(ctx, op, yield)
}

// all is Pages.
func (p *pager) all(ctx context.Context, op kv.Range, yield pageSink) error {
	var now int64
	if op.Revision > 0 && len(op.End) > 0 && len(op.Key) > 0 && p.maxAge <= 0 {
		// A short read finds the store's revision and the horizon, so that only f+1 replicas read the values.
		// A stale one would let replicas that lack the revision refuse the list.
		_, revision, err := p.readRange(ctx, kv.Range{Interval: kv.Interval{Key: op.Key}, CountOnly: true}, true, false)
		if err != nil {
			return err
		}
		now = max(revision, op.Revision) // if that can be read, the store has reached it
	}
	return p.pages(ctx, op, now, yield)
}

// pagesInFlight bounds the long pages that a client asks for at once. Its writes wait behind
// them, on the same links.
const pagesInFlight = 2

var errReadsPending = Refuse("read again, with a longer timeout", "not sent in time: other long reads are still pending")

// pager reads the pages of one read at a fixed revision. The first needs a quorum, which makes
// the whole read linearizable, and the others f+1 replicas that are no older than that one.
type pager struct {
	c       *Client
	horizon session.Horizon // zero: the next page needs a quorum
	of      []byte          // the keyspace that gave it; that of a route changes with a split

	maxAge time.Duration // if positive, the first page is a stale read
}

// readPage reads a single page from a quorum.
func (c *Client) readPage(ctx context.Context, op kv.Op, long bool) (kv.Result, error) {
	return (&pager{c: c}).read(ctx, op, long)
}

// read reads what does not depend on the present revision, and may be long. If long is
// set, it is expected to be.
func (p *pager) read(ctx context.Context, op kv.Op, long bool) (kv.Result, error) {
	return follow(p.c, func(c *Client) (kv.Result, error) { return p.readFrom(ctx, c, op, long) })
}

func (p *pager) readFrom(ctx context.Context, c *Client, op kv.Op, long bool) (kv.Result, error) {
	if !bytes.Equal(p.of, c.conn.Name) {
		p.horizon = session.Horizon{}
	}
	raw, err := c.encode(ctx, op)
	if err != nil {
		return kv.Result{}, err
	}
	if long {
		select {
		case c.reads.pages <- struct{}{}:
			defer func() { <-c.reads.pages }()
		case <-ctx.Done():
			return kv.Result{}, errReadsPending
		}
	}
	return p.call(ctx, c, &conn.Call{Op: raw, Read: true, Page: true, Horizon: p.horizon, Indexed: isIndexable(op) || readsHistory(op)})
}

func (p *pager) call(ctx context.Context, c *Client, k *conn.Call) (kv.Result, error) {
	k.MaxAge = p.maxAge
	result, err := c.result(c.soon(ctx), k)
	if err == nil {
		p.horizon, p.of, p.maxAge = k.Horizon, c.conn.Name, 0
	}
	return result, err
}

// pages is Pages given the store's revision; if that is 0, the first part reports it.
func (p *pager) pages(ctx context.Context, op kv.Range, at int64, yield func(kv.RangeReply, int64) error) error {
	read := pageReader(p.readRange)
	return read.pagesOr(ctx, op, at, yield, read.limitedOrSorted)
}

// pageReader reads one part of a range. With exact, it also returns the store's revision.
type pageReader func(ctx context.Context, op kv.Range, exact, long bool) (kv.RangeReply, int64, error)

func (p *pager) readRange(ctx context.Context, op kv.Range, exact, long bool) (kv.RangeReply, int64, error) {
	if !exact {
		result, err := p.read(ctx, op, long)
		return replyOf[kv.RangeReply](p.c.orInParts(ctx, op, result, err))
	}
	return replyOf[kv.RangeReply](follow(p.c, func(c *Client) (kv.Result, error) {
		raw, err := c.encode(c.soon(ctx), op)
		if err != nil {
			return kv.Result{}, err
		}
		return p.call(ctx, c, &conn.Call{Op: raw, Read: true, Exact: true, Indexed: true})
	}))
}

// pages makes the reads that a receipt records, so they must stay the same for a range with a count.
func (read pageReader) pages(ctx context.Context, op kv.Range, at int64, yield pageSink) error {
	return read.pagesOr(ctx, op, at, yield, read.sorted)
}

// pagesOr leaves it to gather to read a long range that the replicas cannot stream.
func (read pageReader) pagesOr(ctx context.Context, op kv.Range, at int64, yield pageSink, gather func(context.Context, kv.Range, int64, pageSink) error) (err error) {
	op.Part = true
	for more, counting, later := false, false, false; ; later = true {
		var reply kv.RangeReply
		if at == 0 {
			reply, at, err = read(ctx, op, true, later)
		} else {
			reply, _, err = read(ctx, op, false, later)
		}
		if err != nil {
			return err
		}
		if op.Revision <= 0 {
			op.Revision = at
		}
		cut := isCut(op, reply)
		if !streams(op) && (len(reply.Rest) > 0 || cut) {
			return gather(ctx, op, at, yield)
		}
		if counting { // all that the limit allows were there before
			more, reply.KVs = more || len(reply.KVs) > 0, nil
		} else {
			more = reply.More && !cut
		}
		reply.More = more
		if err := yield(reply, at); err != nil || len(reply.Rest) == 0 {
			return err
		}
		op.Interval = keyOrder(op.Descending).from(op.Interval, reply.Rest)
		if op.Limit > 0 && !counting {
			if op.Limit -= int64(len(reply.KVs)); op.Limit == 0 {
				counting, op.Limit, op.KeysOnly = true, 1, true
			}
		}
	}
}

// isCut reports whether an answer ends for its size and not for the limit.
func isCut(op kv.Range, reply kv.RangeReply) bool {
	return reply.More && (op.Limit <= 0 || int64(len(reply.KVs)) < op.Limit)
}

// limitedOrSorted is sorted that reads fewer pairs if the range has a limit. It reads the last keys of a range
// from its end, and then only counts the others.
func (read pageReader) limitedOrSorted(ctx context.Context, op kv.Range, revision int64, yield pageSink) error {
	if op.Limit <= 0 || op.CountOnly {
		return read.sorted(ctx, op, revision, yield)
	}
	first := op // one more key tells whether there are more
	first.Limit, first.KeysOnly = min(op.Limit, math.MaxInt64-1)+1, op.KeysOnly && op.SortBy != kv.TargetValue
	return arrange(ctx, op, revision, yield, func(add pageSink) error {
		if !wantsLastKeys(op) {
			return read.firstOfEachPart(ctx, first, revision, add)
		}
		first.NoCount = true
		if err := read.pages(ctx, first, revision, add); err != nil {
			return err
		}
		return read.pages(ctx, kv.Range{Interval: op.Interval, Revision: op.Revision, Before: op.Before, CountOnly: true}, revision, add)
	})
}

// firstOfEachPart has the replicas sort each part of a range that does not stream, and yields its pairs up to
// the limit. The first pairs of the whole are among those, so no others need to cross the network.
func (read pageReader) firstOfEachPart(ctx context.Context, op kv.Range, revision int64, yield pageSink) error {
	for {
		reply, _, err := read(ctx, op, false, true)
		if err != nil {
			return err
		}
		if isCut(op, reply) {
			return read.sorted(ctx, op, revision, yield)
		}
		if err := yield(reply, revision); err != nil || len(reply.Rest) == 0 {
			return err
		}
		op.Key = bytes.Clone(reply.Rest)
	}
}

// sorted reads a long range in the order of its keys, and sorts it here.
func (read pageReader) sorted(ctx context.Context, op kv.Range, revision int64, yield func(kv.RangeReply, int64) error) error {
	all := op
	all.SortBy, all.Descending, all.Limit, all.KeysOnly = kv.TargetKey, false, 0, op.KeysOnly && op.SortBy != kv.TargetValue
	return arrange(ctx, op, revision, yield, func(add pageSink) error { return read.pages(ctx, all, revision, add) })
}

// arrange yields the answer to op, from the pairs and counts of the pages that gather adds.
func arrange(ctx context.Context, op kv.Range, revision int64, yield pageSink, gather func(add pageSink) error) error {
	var pairs []kv.KV
	var count int64 // of keys, also of those that filters leave out
	held := memory.NewHold(ctx)
	err := gather(func(page kv.RangeReply, _ int64) error {
		count += page.Count
		gathered := len(pairs) + len(page.KVs)
		pairs = best(op, append(pairs, page.KVs...))
		if len(pairs) < gathered {
			return held.Set(pairsSize(pairs))
		}
		return held.Add(pairsSize(page.KVs))
	})
	held.Release() // yield counts what it keeps
	if err != nil {
		return err
	}
	whole := op.Arrange(pairs)
	whole.Count = count
	return yield(whole, revision)
}

// best leaves out pairs that an answer with a limit will not have, once there are twice as
// many as it may. It keeps one too many, which tells that there are more.
func best(op kv.Range, pairs []kv.KV) []kv.KV {
	if op.Limit <= 0 || int64(len(pairs))/2 <= op.Limit {
		return pairs
	}
	op.Limit, op.KeysOnly = op.Limit+1, false
	return detach(op.Arrange(pairs).KVs)
}

// detach copies pairs, which would hold the whole answers in which they came.
func detach(pairs []kv.KV) []kv.KV {
	pairs = slices.Clone(pairs)
	for i := range pairs {
		pairs[i].Key, pairs[i].Value = bytes.Clone(pairs[i].Key), bytes.Clone(pairs[i].Value)
	}
	return pairs
}

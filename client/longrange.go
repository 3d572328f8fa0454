package client

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/kv"
)

// A range is normally read beside the replicas' loops, however long it is. If it has to be ordered, as when
// it meets a lock, it may exceed the rows of one operation (kv.CodeTooManyRows). It is then read in parts.

var errAnswerFull = errors.New("the answer is full")

// orInParts returns the result of a read, or makes the same of parts if the replicas found the range too long.
func (c *Client) orInParts(ctx context.Context, op kv.Op, result kv.Result, err error) (kv.Result, error) {
	long, ok := op.(kv.Range)
	if !ok || long.Part || !errors.Is(err, kv.CodeTooManyRows) {
		return result, err
	}
	if long.Revision <= 0 { // the refusal has waited for the same locks as the answer would have
		long.Revision = result.Revision
	}
	var whole kv.RangeReply
	p := &pager{c: c}
	if err = nil; !long.CountOnly {
		whole, err = p.firstPairs(ctx, long)
	}
	if err == nil && !omitsCount(long) {
		count := kv.Range{Interval: long.Interval, Revision: long.Revision, Before: long.Before, CountOnly: true}
		err = p.pages(ctx, count, long.Revision, func(page kv.RangeReply, _ int64) error {
			whole.Count += page.Count
			return nil
		})
	}
	if err != nil {
		return kv.Result{}, err
	}
	return kv.Result{Revision: result.Revision, Reply: whole}, nil
}

// firstPairs reads as much of a range at its revision as one answer has room for, without the count.
func (p *pager) firstPairs(ctx context.Context, op kv.Range) (first kv.RangeReply, _ error) {
	size, limit := 0, op.Limit
	if op.NoCount = true; limit > 0 {
		op.Limit++ // for the next key
	}
	err := p.pages(ctx, op, op.Revision, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			size += pairSize(&pair)
			if n := int64(len(first.KVs)); n > 0 && (n == limit || size > kv.MaxPayload) {
				first.More, first.Next = true, pair.Key
				return errAnswerFull
			}
			first.KVs = append(first.KVs, pair)
		}
		return nil
	})
	if errors.Is(err, errAnswerFull) {
		err = nil
	}
	return first, err
}

// isLong reports whether a range in a transaction may need more rows than the transaction has.
func isLong(op kv.Range) bool { return len(op.End) > 0 && !op.Part }

// withShortRanges cuts the ranges of a transaction to their first keys. They still wait for the same locks,
// and need the same rights.
func withShortRanges(op kv.Op) kv.Op {
	return rewrite(op, func(op kv.Op) kv.Op {
		if r, ok := op.(kv.Range); ok && isLong(r) {
			return kv.Range{Interval: r.Interval, Revision: r.Revision, Before: r.Before,
				Limit: 1, KeysOnly: true, NoCount: true, Part: true}
		}
		return op
	})
}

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
	var whole kv.RangeReply
	var revision int64
	size, pairs := 0, long
	if pairs.NoCount = true; long.Limit > 0 {
		pairs.Limit++ // for the next key
	}
	err = c.Pages(ctx, pairs, func(page kv.RangeReply, at int64) error {
		revision, whole.Count = at, whole.Count+page.Count
		for _, pair := range page.KVs {
			size += pairSize(&pair)
			if n := int64(len(whole.KVs)); n > 0 && (n == long.Limit || size > kv.MaxPayload) {
				whole.More, whole.Next = true, pair.Key
				return errAnswerFull
			}
			whole.KVs = append(whole.KVs, pair)
		}
		return nil
	})
	if errors.Is(err, errAnswerFull) {
		err = nil
	}
	if !long.CountOnly {
		whole.Count = 0
	}
	if err == nil && !long.CountOnly && !long.NoCount {
		count := kv.Range{Interval: long.Interval, Revision: long.Revision, Before: long.Before, CountOnly: true}
		if count.Revision <= 0 {
			count.Revision = revision
		}
		err = c.Pages(ctx, count, func(page kv.RangeReply, _ int64) error {
			whole.Count += page.Count
			return nil
		})
	}
	if err != nil {
		return kv.Result{}, err
	}
	return kv.Result{Revision: revision, Reply: whole}, nil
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

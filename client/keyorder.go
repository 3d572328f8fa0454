package client

import (
	"bytes"
	"context"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// keyOrder is the direction in which a range is read: true if descending.
type keyOrder bool

func (descending keyOrder) compare(a, b []byte) int {
	if descending {
		return bytes.Compare(b, a)
	}
	return bytes.Compare(a, b)
}

// from returns what remains of an interval from a key on, including that key. It copies the key,
// which would otherwise keep its page in memory.
func (descending keyOrder) from(keys kv.Interval, key []byte) kv.Interval {
	if descending {
		return kv.Interval{Key: keys.Key, End: slices.Concat(key, []byte{0})}
	}
	return kv.Interval{Key: bytes.Clone(key), End: keys.End}
}

func omitsCount(op kv.Range) bool { return op.NoCount && !op.CountOnly }

// streams reports whether the replicas can answer a range page by page in its order.
func streams(op kv.Range) bool {
	return op.SortBy == kv.TargetKey && (!op.Descending || omitsCount(op))
}

// wantsLastKeys reports whether a range returns only some keys from the end of its interval.
func wantsLastKeys(op kv.Range) bool {
	return op.SortBy == kv.TargetKey && op.Descending && op.Limit > 0 && !op.CountOnly
}

// pageSink takes a page and the store's revision.
type pageSink = func(page kv.RangeReply, revision int64) error

// orCounting reads a range, and again with its count if the cluster's protocol version cannot omit that.
func orCounting(op kv.Range, yield pageSink, read func(kv.Range, pageSink) error) error {
	began := false
	err := read(op, func(page kv.RangeReply, revision int64) error {
		began = true
		return yield(page, revision)
	})
	if began || !mustCount(op, err) {
		return err
	}
	op.NoCount = false
	return read(op, yield)
}

// sendCounted answers a range with NoCount from a cluster that cannot omit the count. A Part would
// begin at the lowest key there, so a descending one looks at all keys.
func (c *Client) sendCounted(ctx context.Context, op kv.Range) (kv.Result, error) {
	backwardPart := op.Part && op.Descending && streams(op)
	op.NoCount, op.Part = false, op.Part && !backwardPart
	result, err := c.send(ctx, op)
	if reply, ok := result.Reply.(kv.RangeReply); ok && backwardPart && isCut(op, reply) {
		reply.Rest = reply.Next
		result.Reply = reply
	}
	return result, err
}

// mustCount reports whether a range was refused because NoCount needs protocol version 4.
func mustCount(op kv.Range, err error) bool {
	return omitsCount(op) && lacks(protocol.CheapPages, err)
}

package client

import (
	"bytes"
	"slices"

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

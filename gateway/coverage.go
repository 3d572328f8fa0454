package gateway

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// maxBoundBytes limits either end of a subscribed range. All users of a gateway share the memory that a
// replica allows its client key, and with this limit one user's subscriptions cannot take half of it.
const maxBoundBytes = 128

// coverage is what a subscription brings. It is never modified.
type coverage struct {
	spans []changes.Span // merged; at most subscription.MaxRanges
	prev  bool           // with previous values
}

// spanOf returns a span that has all keys of an interval, is not empty, and fits a subscription.
func spanOf(keys kv.Interval) changes.Span {
	span := changes.SpanOf(keys.Key, keys.End)
	if span.Empty() { // its watcher still needs progress
		span = changes.SpanOf(keys.Key, nil)
	}
	return changes.Widen([]changes.Span{span}, 1, maxBoundBytes)[0]
}

// confine makes an interest ask for a whole granted prefix, if the gateway's key may read only some. The replicas refuse
// a subscription that reaches beyond those, as a widened one might. The prefixes are so few that none needs widening.
func (in *interest) confine(grants machine.Grants) {
	in.confined = grants.Whole() == machine.NoRight && len(grants.Prefixes) > 0
	if !in.confined {
		return
	}
	for _, p := range grants.Prefixes {
		if granted := spanOf(kv.Prefix([]byte(p.Prefix))); changes.Cover([]changes.Span{granted}, in.keys) {
			in.keys = granted
		}
	}
}

func (c coverage) covers(in *interest) bool {
	return (c.prev || !in.prev) && changes.Cover(c.spans, in.keys)
}

// with returns a coverage that also has some interests.
func (c coverage) with(interests []*interest) coverage {
	spans := slices.Clone(c.spans)
	for _, in := range interests {
		if !changes.Cover(c.spans, in.keys) {
			spans = append(spans, in.keys)
		}
		c.prev = c.prev || in.prev
	}
	c.spans = changes.Widen(changes.Merge(spans), subscription.MaxRanges, maxBoundBytes)
	for i, span := range c.spans { // they may be the beginnings of long keys, and outlive their watchers
		c.spans[i] = changes.Span{Lo: bytes.Clone(span.Lo), Hi: bytes.Clone(span.Hi)}
	}
	return c
}

func (c coverage) equal(other coverage) bool {
	return c.prev == other.prev && slices.EqualFunc(c.spans, other.spans, func(a, b changes.Span) bool {
		return bytes.Equal(a.Lo, b.Lo) && bytes.Equal(a.Hi, b.Hi)
	})
}

func (c coverage) intervals() []kv.Interval {
	intervals := make([]kv.Interval, len(c.spans))
	for i, span := range c.spans {
		intervals[i].Key, intervals[i].End = span.Interval()
	}
	return intervals
}

// Of the widenings in one burst, the first exactWidenings add only the new watchers' keys. The next
// add their common prefix, and number mostWidenings adds all keys.
const (
	exactWidenings = 16
	mostWidenings  = 48
)

// burst bounds the subscriptions that a feed opens until it next narrows. etcd's clients await each
// watcher's creation before they ask for the next, so batching alone would open one for each of
// them. Instead, the watchers of /pods/0000 to /pods/9999 soon get /pods/00, then /pods/0, then /pods/.
type burst struct {
	widenings int
	prefix    []byte // of the keys that were added since the last exact widening, and by it
}

// widen returns a coverage that also has some interests, and perhaps those that are likely to follow.
func (b *burst) widen(base coverage, interests []*interest) coverage {
	if len(interests) == 0 {
		return base
	}
	b.widenings++
	if b.widenings <= exactWidenings || slices.ContainsFunc(interests, func(in *interest) bool { return in.confined }) {
		b.prefix = bytes.Clone(interests[0].keys.Lo)
		return base.with(interests)
	}
	for _, in := range interests {
		for len(b.prefix) > 0 && (b.widenings >= mostWidenings || !bytes.HasPrefix(in.keys.Lo, b.prefix)) {
			b.prefix = b.prefix[:len(b.prefix)-1]
		}
	}
	return base.with(append(slices.Clip(interests), &interest{keys: spanOf(kv.Prefix(b.prefix))}))
}

package client

import (
	"context"

	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
)

// keyFeed is the feed of the key-value store. It gives the follower's selection to the follower's yield.
type keyFeed struct{ *follower }

func (f keyFeed) begin(ctx context.Context, from int64) (reached int64, _ error) {
	if f.resumes && from >= 1 {
		if now, err := f.c.currentRevision(ctx); err == nil { // a lasting error comes again
			return now, nil
		}
	}
	return 0, nil
}

func (f keyFeed) opening(from int64) ([]byte, []changes.Span) {
	ranges, hull := f.subscribedKeys()
	op := changesOp(kv.Changes{From: kv.Position{Revision: from}, To: from - 1, PrevKV: f.selection.PrevKV}, hull)
	return f.c.envelope(op).Encode(), ranges
}

// subscribedKeys returns the ranges of a subscription, and one interval that has them all. Their bounds
// are short, because every replica keeps them.
func (f keyFeed) subscribedKeys() (ranges []changes.Span, hull kv.Interval) {
	boundBytes := subscription.MaxBoundBytes
	if f.table {
		boundBytes = shardBoundBytes
	}
	ranges, hull = changes.Widen(f.selection.spans(), subscription.MaxRanges, boundBytes), f.selection.hull()
	if max(len(hull.Key), len(hull.End)) <= boundBytes {
		return ranges, hull
	}
	if len(ranges) == 0 {
		return nil, kv.Interval{}
	}
	hull.Key, hull.End = changes.Widen(ranges, 1, boundBytes)[0].Interval()
	return ranges, hull
}

func (f keyFeed) pushed(list []changes.Event, upTo int64) (delivery, error) {
	var page revisionList
	for _, e := range list {
		page.add(&f.selection, kv.Event{Deleted: e.Deleted, KV: kv.KV(e.Pair), Prev: (*kv.KV)(e.Previous)})
	}
	return func() error { return f.yield(page.list, upTo) }, page.report(&f.selection)
}

func (f keyFeed) read(ctx context.Context, from, to int64) (_ delivery, next int64, _ error) {
	list, next, err := f.c.RevisionsOf(ctx, from, to, f.selection)
	return func() error { return f.yield(list, next-1) }, next, err
}

package gateway

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

// reader reads the events of one interval from a feed: for a lock, an observer or a watch of the HTTP API.
type reader struct {
	feed     *feed
	interest *interest
	cursor   cursor
	turns    chan struct{} // if not nil, it holds one from the start of each read until yield returns
}

// newReader waits until the feed covers some keys. The reader starts at the revision next, or if
// that is 0, at the present. now is from a read shortly before.
func (f *feed) newReader(ctx context.Context, keys kv.Interval, next int64, now permit) (*reader, error) {
	r := &reader{feed: f}
	r.cursor.next.Store(now.revision + 1)
	r.interest = f.want(keys, false, now, &r.cursor)
	select {
	case <-r.interest.settled:
	case <-ctx.Done():
		r.close()
		return nil, ctx.Err()
	}
	if next == 0 {
		next = max(now.revision+1, r.interest.since)
	}
	r.cursor.next.Store(next)
	return r, r.interest.err
}

func (r *reader) close() { r.feed.forget(r.interest) }

// follower returns a client.Follower for some keys. It must be called with the revision after that of a recent read.
func (f *feed) follower(keys kv.Interval) client.Follower {
	return func(ctx context.Context, from int64, yield func([]client.Revision) error) error {
		r, err := f.newReader(ctx, keys, from, permit{from - 1, f.lastRules()})
		if err != nil {
			return err
		}
		defer r.close()
		return r.follow(ctx, nil, nil, func(list []client.Revision, _ int64) error { return yield(list) })
	}
}

// follow calls yield with the revisions as they come, which may include events of other keys. At every
// tick it calls heartbeat with the revision up to which everything has been yielded.
func (r *reader) follow(ctx context.Context, ticks <-chan time.Time, heartbeat func(delivered int64) error, yield func(list []client.Revision, upTo int64) error) error {
	f, next := r.feed, r.cursor.next.Load()
	for {
		for known := f.known(); next <= known; {
			upTo, err := r.pass(ctx, next, known, yield)
			if err != nil {
				return err
			}
			next = upTo + 1
			r.cursor.next.Store(next)
		}
		select {
		case <-ticks:
			if err := heartbeat(next - 1); err != nil {
				return err
			}
		case <-f.wait(next - 1):
			if err := f.ended(); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// pass yields the next batch of revisions, and returns the revision up to which that was complete.
func (r *reader) pass(ctx context.Context, from, to int64, yield func([]client.Revision, int64) error) (upTo int64, _ error) {
	if r.turns != nil {
		select {
		case r.turns <- struct{}{}:
			defer func() { <-r.turns }()
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	list, upTo, err := r.feed.read(ctx, r.interest, from, to)
	if err != nil {
		return 0, err
	}
	list, upTo = firstBatch(list, upTo, r.feed.batchBytes())
	return upTo, yield(list, upTo)
}

// batchBytes returns the size after which a response ends, with its revision. It is smaller if there are many
// streams, so that all of them can catch up at once without a refusal for lack of memory.
func (f *feed) batchBytes() int {
	const least = 16 << 10
	f.mu.Lock()
	defer f.mu.Unlock()
	return min(max(f.budget.feedShare()/4/max(len(f.log.cursors), 1), least), eventsSize)
}

// firstBatch returns as much of a list as is passed on at once, and the revision up to which that is
// complete. It is a copy, so that a slow reader does not keep the whole log in memory.
func firstBatch(list []client.Revision, upTo int64, bytes int) ([]client.Revision, int64) {
	for i, size := 0, 0; i < len(list); i++ {
		if size += sizeOf(list[i]); size >= bytes {
			return slices.Clone(list[:i+1]), list[i].Number
		}
	}
	return slices.Clone(list), upTo
}

// known returns the revision up to which the events of all admitted interests can be read.
func (f *feed) known() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.revision
}

// wait returns a channel that is closed once known is above a revision, or the feed has ended.
func (f *feed) wait(revision int64) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.log.revision > revision {
		return closedChannel
	}
	return f.news
}

// read returns revisions of an admitted interest from one on, at most up to a known one, and the
// revision up to which they are complete. What the log does not have, it reads from the cluster.
func (f *feed) read(ctx context.Context, in *interest, from, to int64) (list []client.Revision, upTo int64, err error) {
	list, first := f.cached(from, to)
	if in.denied.Load() {
		return nil, from - 1, kv.CodeDenied
	}
	if first = max(first, in.since); from >= first {
		return list, to, nil
	}
	key := historyKey{string(in.interval.Key), string(in.interval.End), in.prev, in.rules.Load()}
	return f.past.read(ctx, key, from, min(to, first-1), f.historyRoom(), func(to int64) (list []client.Revision, next int64, _ error) {
		err := untilAnswered(ctx, func() (err error) {
			held := memory.NewHold(ctx)
			defer held.Release()
			list, next, err = f.history(ctx, in, from, to, held.Add)
			return err
		})
		return list, next, err
	})
}

// historyRoom returns the bytes that the log leaves of the feed's share, for pages of the history.
func (f *feed) historyRoom() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return min(f.budget.feedShare()-f.log.size, maxLogBytes)
}

// cached returns revisions from the log, unless from is before the first that it has.
func (f *feed) cached(from, to int64) (list []client.Revision, first int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if from >= f.log.first {
		list = f.log.between(from, to)
	}
	return list, f.log.first
}

// compacted returns the lowest revision that can be read, if that is above the given one, and else 0.
func (f *feed) compacted(ctx context.Context, revision int64) int64 {
	result, _ := f.c.Execute(ctx, kv.Changes{From: kv.Position{Revision: revision}, To: revision - 1})
	return result.Compacted
}

// concerns reports whether a revision has changed one of some keys.
func concerns(r client.Revision, keys kv.Interval) bool {
	for i := range r.Events {
		if keys.Contains(r.Events[i].KV.Key) {
			return true
		}
	}
	return false
}

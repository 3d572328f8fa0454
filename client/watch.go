package client

import (
	"cmp"
	"context"
	"errors"
	"iter"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
)

// beyond waits until the keyspace's revision is above after, and returns one that it
// has reached: f+1 replicas say so.
func (c *Client) beyond(ctx context.Context, after int64) (revision int64, err error) {
	if !c.part.isRoute() {
		return c.conn.Beyond(ctx, after, c.conn.Rollbacks())
	}
	return follow(c, func(c *Client) (revision int64, err error) {
		// A split raises the revision to one that the children lack, so every rise is checked.
		for rollbacks := c.conn.Rollbacks(); err == nil && revision <= after; {
			if revision, err = c.conn.Beyond(ctx, revision, rollbacks); err == nil {
				_, err = c.currentRevision(ctx)
			}
		}
		return revision, err
	})
}

// Revision is all that happened in one revision, in order.
type Revision struct {
	Number int64
	Events []kv.Event
}

// Revisions reads some revisions from one on, at most up to another, which must exist:
// at least one of them, and about kv.MaxPayload bytes; those in which nothing happened
// that the user may read are left out. What happened never changes. The
// error is an *Error around kv.CodeCompacted if the first is forgotten.
func (c *Client) Revisions(ctx context.Context, from, to int64, prev bool) (list []Revision, next int64, err error) {
	return c.RevisionsOf(ctx, from, to, Selection{PrevKV: prev})
}

// Follow calls yield with what Revisions finds from one on, in order, as it comes, some at
// a time, and with the revision up to which that is all. It ends with ctx, or with an error of yield; or with an *Error
// around kv.CodeCompacted if what is wanted next is forgotten.
func (c *Client) Follow(ctx context.Context, from int64, prev bool, yield func(list []Revision, upTo int64) error) error {
	return c.FollowOf(ctx, from, Selection{PrevKV: prev}, yield)
}

// FollowOf is [Client.Follow] for a selection. It reports revisions that change only other keys up
// to ten times a second. With a [Selection].Progress it reports them only when asked and
// every five seconds, and such changes then cost nothing.
func (c *Client) FollowOf(ctx context.Context, from int64, s Selection, yield func(list []Revision, upTo int64) error) error {
	return c.followOf(ctx, follower{from: from, selection: s, everyRise: s.Progress == nil, periodic: s.Progress != nil, resumes: s.Opened == nil, yield: yield})
}

// followOf runs a follower of which only the caller's wishes are set.
func (c *Client) followOf(ctx context.Context, wishes follower) error {
	wishes.window, wishes.turns = subscription.MaxWindow, make(chan struct{}, 1)
	if c.part.node != nil { // for a ShardFollower
		wishes.window, wishes.table = shardWindow, true
	}
	// Unlike follow, it does not start again above a missing shard, whose revisions no ancestor has.
	for {
		f := wishes
		f.c = c.current()
		if err := f.run(ctx); !c.part.isRoute() || !isSplit(err) {
			return err
		}
		wishes.from = f.from
	}
}

// WatchOptions are the settings of [Client.Watch].
type WatchOptions struct {
	From   int64 // first revision to report; 0 means the first after the call of Watch
	PrevKV bool  // include each key's previous value in its events
	// Since, unless 0, is the Before of a [Moment], and leaves out the changes that a read at that moment has. A table's cursor overrides it.
	Since int64
}

var errStopped = errors.New("the caller stopped the watch")

// Watch returns the changes of one key ([kv.Key]), a prefix
// ([kv.Prefix]) or a range: each revision that touches the keys, once and in
// order. It waits through outages and needs no closing.
//
// Unless the caller leaves the loop, the last item is an error: ctx.Err() when
// ctx ends, or an [Error], which wraps kv.CodeCompacted if the next revision has
// been compacted, or [ErrRolledBack].
func (c *Client) Watch(ctx context.Context, keys kv.Interval, o WatchOptions) iter.Seq2[Revision, error] {
	return c.watch(ctx, keys, o, false)
}

// WatchWithProgress is [Client.Watch], but also yields revisions without events: one at the start, and
// up to ten a second while other keys change. A watch that resumes after the newest stays ahead of compaction.
func (c *Client) WatchWithProgress(ctx context.Context, keys kv.Interval, o WatchOptions) iter.Seq2[Revision, error] {
	return c.watch(ctx, keys, o, true)
}

func (c *Client) watch(ctx context.Context, keys kv.Interval, o WatchOptions, progress bool) iter.Seq2[Revision, error] {
	var startErr error
	resumes := o.From > 0
	if len(keys.Key) == 0 && len(keys.End) == 0 {
		startErr = refusedBy(kv.CodeEmptyKey)
	} else if o.From <= 0 {
		var now kv.Result
		now, startErr = c.Execute(c.soon(ctx), kv.Access{Do: kv.AccessStatus}) // needs no permission
		o.From = now.Revision + 1
	}
	return func(yield func(Revision, error) bool) {
		err := startErr
		if err == nil && progress && !yield(Revision{Number: o.From - 1}, nil) {
			return
		}
		if err == nil {
			f := follower{from: o.From, selection: Selection{Keys: keys, PrevKV: o.PrevKV, since: o.Since}, everyRise: progress, resumes: resumes}
			f.yield = func(list []Revision, upTo int64) error {
				if progress {
					list = withProgress(list, upTo)
				}
				for _, r := range list {
					if ctx.Err() != nil {
						return ctx.Err()
					}
					if !yield(r, nil) {
						return errStopped
					}
				}
				return nil
			}
			err = c.followOf(ctx, f)
		}
		if errors.Is(err, kv.CodeCompacted) {
			cause, _ := advice.Split(err)
			err = advice.Wrap(kv.CodeCompacted, "discard the keys, read them again, and watch from the revision after that of the answer", "%s", cause)
		}
		if err != errStopped {
			yield(Revision{}, cmp.Or(ctx.Err(), err))
		}
	}
}

// withProgress makes a list end with the revision up to which it is complete.
func withProgress(list []Revision, upTo int64) []Revision {
	if len(list) == 0 || list[len(list)-1].Number < upTo {
		return append(list, Revision{Number: upTo})
	}
	return list
}

// Follower calls yield with what happens from a revision on, in order, as it comes.
type Follower func(ctx context.Context, from int64, yield func([]Revision) error) error

var errFound = errors.New("found")

// Until waits for an event, from a revision on.
func (follow Follower) Until(ctx context.Context, from int64, is func(*kv.Event) bool) error {
	err := follow(ctx, from, func(list []Revision) error {
		for _, r := range list {
			for i := range r.Events {
				if is(&r.Events[i]) {
					return errFound
				}
			}
		}
		return nil
	})
	if errors.Is(err, errFound) {
		return nil
	}
	return err
}

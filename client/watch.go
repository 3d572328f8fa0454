package client

import (
	"cmp"
	"context"
	"errors"
	"iter"

	"github.com/tagma-db/tagma/kv"
)

// Beyond waits until the keyspace's revision is above after, and returns one that it
// has reached: f+1 replicas say so.
//
// Deprecated: Use [Client.Watch], which also says what has changed.
func (c *Client) Beyond(ctx context.Context, after int64) (revision int64, err error) {
	return c.conn.Beyond(ctx, after, c.conn.Rollbacks())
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

// FollowOf is [Client.Follow] for a selection.
func (c *Client) FollowOf(ctx context.Context, from int64, s Selection, yield func(list []Revision, upTo int64) error) error {
	defer c.conn.Subscribe()()
	reached, rollbacks := from-1, c.conn.Rollbacks()
	for {
		for next := from; next <= reached; {
			list, after, err := c.RevisionsOf(ctx, next, reached, s)
			if err = cmp.Or(c.conn.RolledBack(rollbacks), err); err != nil {
				if e, ok := err.(*Error); ctx.Err() == nil && ok && e.Err == nil && c.conn.Router.Rest(ctx) {
					continue // no answer in time
				}
				return err
			}
			if err := yield(list, after-1); err != nil {
				return err
			}
			next = after
		}
		from = reached + 1
		var err error
		if reached, err = c.conn.Beyond(ctx, reached, rollbacks); err != nil {
			return err
		}
	}
}

// WatchOptions are the settings of [Client.Watch].
type WatchOptions struct {
	From   int64 // first revision to report; 0 means the first after the call of Watch
	PrevKV bool  // include each key's previous value in its events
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
	var startErr error
	if len(keys.Key) == 0 && len(keys.End) == 0 {
		startErr = refusedBy(kv.CodeEmptyKey)
	} else if o.From <= 0 {
		var now kv.Result
		now, startErr = c.Execute(c.Soon(ctx), kv.Access{Do: kv.AccessStatus}) // needs no permission
		o.From = now.Revision + 1
	}
	return func(yield func(Revision, error) bool) {
		err := startErr
		if err == nil {
			err = c.FollowOf(ctx, o.From, Selection{Keys: keys, PrevKV: o.PrevKV}, func(list []Revision, _ int64) error {
				for _, r := range list {
					if ctx.Err() != nil {
						return ctx.Err()
					}
					if !yield(r, nil) {
						return errStopped
					}
				}
				return nil
			})
		}
		if err != errStopped {
			yield(Revision{}, cmp.Or(ctx.Err(), err))
		}
	}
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

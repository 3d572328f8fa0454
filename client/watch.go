package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/kv"
)

// news is how far the keyspace has come, for all who wait at once: one call asks for them.
type news struct {
	mu       sync.Mutex
	waiting  int
	stop     context.CancelFunc // of listen, while somebody waits
	revision int64
	rose     chan struct{} // closed when revision rises or err is set
	err      error         // why the last question failed, for those who waited for it

	rollbacks atomic.Uint64 // see ErrRolledBack
}

// Beyond waits until the keyspace's revision is above after, and returns one that it
// has reached: f+1 replicas say so.
func (c *Client) Beyond(ctx context.Context, after int64) (revision int64, err error) {
	return c.beyond(ctx, after, c.news.rollbacks.Load())
}

func (c *Client) beyond(ctx context.Context, after int64, rollbacks uint64) (revision int64, err error) {
	defer c.await()()
	for {
		c.news.mu.Lock()
		revision, rose := c.news.revision, c.news.rose
		c.news.mu.Unlock()
		if err := c.news.rolledBack(rollbacks); err != nil {
			return 0, err
		}
		if revision > after {
			return revision, nil
		}
		select {
		case <-rose:
			c.news.mu.Lock()
			err := c.news.err
			c.news.mu.Unlock()
			if err != nil {
				return 0, err
			}
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-c.stop:
			return 0, errClosed
		}
	}
}

// await has the client listen until release.
func (c *Client) await() (release func()) {
	n := &c.news
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waiting++; n.waiting == 1 {
		c.startListening()
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.waiting--; n.waiting == 0 {
			n.stop()
		}
	}
}

// startListening needs news.mu.
func (c *Client) startListening() {
	ctx, cancel := context.WithCancel(context.Background())
	c.news.stop, c.news.rose = cancel, make(chan struct{})
	go c.listen(ctx)
}

// listen asks for news again and again. A call of before that ends late may end the
// first question.
func (c *Client) listen(ctx context.Context) {
	n := &c.news
	for {
		n.mu.Lock()
		after := uint64(n.revision)
		n.mu.Unlock()
		k := &call{watch: &after, deadline: math.MaxInt64, done: make(chan outcome, 1)}
		if !c.hand(k) {
			return
		}
		select {
		case out := <-k.done:
			if out.err == nil {
				c.fresh.agreed(c.fresh.mark(), out.version, false)
			}
			n.mu.Lock()
			if ctx.Err() == nil && out.err != error(errWatchReplaced) {
				n.revision, n.err = max(n.revision, int64(out.version)), out.err
				close(n.rose)
				n.rose = make(chan struct{})
			}
			n.mu.Unlock()
			if out.err != nil && !c.rest(ctx) {
				return
			}
		case <-ctx.Done():
			c.hand(&call{watch: &after, leave: true, deadline: math.MaxInt64, done: make(chan outcome, 1)})
			return
		}
	}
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
	defer c.await()()
	reached, rollbacks := from-1, c.news.rollbacks.Load()
	for {
		for next := from; next <= reached; {
			list, after, err := c.RevisionsOf(ctx, next, reached, s)
			if err = cmp.Or(c.news.rolledBack(rollbacks), err); err != nil {
				if e, ok := err.(*Error); ctx.Err() == nil && ok && e.Err == nil && c.rest(ctx) {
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
		if reached, err = c.beyond(ctx, reached, rollbacks); err != nil {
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

// Watch returns the changes of one key (kv.Interval{Key: key}), a prefix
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

// rest waits a moment, unless ctx or the client ends.
func (c *Client) rest(ctx context.Context) bool { return c.pause(ctx, tick) }

package client

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
)

const (
	// openPatience is how long a follower waits for a subscription to open before it also reads.
	openPatience = 300 * time.Millisecond
	// A follower reads for this long before it subscribes again, if its subscriptions keep ending
	// within stableSubscription.
	leastPolling       = 50 * time.Millisecond
	mostPolling        = 10 * time.Second
	stableSubscription = 2 * time.Second
	// farBehind is the number of missed revisions from which a follower that resumes reads before it subscribes.
	farBehind = 16
)

// feed is what a follower knows of the machine: the key-value store, or a machine.Publisher.
type feed interface {
	// begin precedes the first subscription. It returns a revision that the keyspace has reached, or 0.
	begin(ctx context.Context, from int64) (reached int64, err error)
	// opening returns the operation and the ranges of a subscription.
	opening(from int64) (op []byte, ranges []changes.Span)
	// pushed takes the verified events of a subscription, which are all up to a revision.
	pushed(list []changes.Event, upTo int64) (delivery, error)
	// read reads some revisions from one on, and returns the first that it has left.
	read(ctx context.Context, from, to int64) (d delivery, next int64, err error)
}

// delivery gives events to the follower's caller.
type delivery func() error

// follower delivers the changes of one keyspace, once and in order. It alternates between two ways to learn of them:
//
//   - A subscription, in which the replicas push the selected changes (package subscription).
//   - Polling, in which the replicas say when the revision has risen, and the follower reads the changes.
//
// Polling costs a round of reads for every write to the keyspace, but always works: it catches up from
// any revision, passes coordinators, and finds out why a watch cannot go on. So
// whenever a subscription ends, for whatever reason, the follower polls until it has caught up, and
// then subscribes again. For example, a delete of 10,000 watched keys ends the subscription before its
// revision. The follower reads that revision in pages, and subscribes from the next one.
type follower struct {
	c         *Client
	events    *eventFeed // nil for the key-value store
	selection Selection
	window    int           // of its subscriptions
	turns     chan struct{} // it holds one from the start of each read until yield returns
	yield     func(list []Revision, upTo int64) error
	table     bool // it follows one shard for a table watch
	everyRise bool // yield is also to learn soon of revisions that change only other keys
	periodic  bool // yield is to learn of those every five seconds
	resumes   bool // its first revision may be far in the past

	from      int64  // the next revision to deliver
	reached   int64  // by the keyspace, as far as is known
	rollbacks uint64 // see ErrRolledBack
	mustRead  bool   // even if no change is missing, because a refusal tells why a subscription has ended

	pause time.Duration // for which it polls after the next subscription, once it has caught up
}

func (f *follower) feed() feed {
	if f.events != nil {
		return f.events
	}
	return keyFeed{f}
}

// run returns the error that ends the watch.
func (f *follower) run(ctx context.Context) error {
	f.rollbacks = f.c.conn.Rollbacks()
	if f.everyRise {
		requesting, cancel := context.WithCancel(ctx)
		defer cancel()
		f.selection.Progress = new(Progress)
		go f.selection.Progress.requestOnRise(requesting, f.c.conn)
	}
	if err := f.skipEarlier(ctx); err != nil {
		return err
	}
	if err := f.resume(ctx); err != nil {
		return err
	}
	for {
		if err := f.subscribe(ctx); err != nil {
			return err
		}
		if f.pause > 0 { // the attempt before has failed too
			f.selection.opened()
		}
		until, cancel := context.WithTimeout(ctx, f.pause-rand.N(f.pause/2+1)) // a fleet must not return all at once
		err := f.poll(ctx, until)
		if cancel(); err != nil {
			return err
		}
		f.pause = flow.Backoff(f.pause, leastPolling, mostPolling)
	}
}

// skipEarlier begins a watch with WatchOptions.Since. Pushed events have no time, so it reads
// the history up to the present revision, after which no change can be dated that early.
func (f *follower) skipEarlier(ctx context.Context) (err error) {
	if f.selection.since == 0 {
		return nil
	}
	f.rollbacks = f.c.conn.Rollbacks()
	for f.reached, err = f.c.currentRevision(ctx); unanswered(err) && f.c.conn.Router.Rest(ctx); {
		f.reached, err = f.c.currentRevision(ctx)
	}
	if err == nil {
		err = f.catchUp(ctx)
	}
	f.selection.since = 0
	return err
}

// resume reads a long past. For a subscription, every replica would scan it within its consensus loop, and again
// for each client that resumes the same keys.
func (f *follower) resume(ctx context.Context) error {
	reached, err := f.feed().begin(ctx, f.from)
	if err != nil || reached == 0 || reached-f.from < farBehind {
		return err
	}
	f.reached = reached
	return f.catchUp(ctx)
}

// subscribe delivers the changes of one subscription, and returns nil when that is over.
func (f *follower) subscribe(ctx context.Context) error {
	if f.from < 1 { // only a read knows whether the history is still whole, and every keyspace has revision 1
		f.reached = conn.EmptyRevision
		return nil
	}
	from := min(f.from, subscription.MaxFrom) // the replicas would take a later one for junk, and slow down the connection
	op, ranges := f.feed().opening(from)
	sub := f.c.conn.Subscribe(ctx, subscription.Options{Op: op, Ranges: ranges, Window: f.window, From: from, Progress: f.periodic}, f.table)
	if sub == nil {
		return ctx.Err()
	}
	defer sub.Close()
	if err := f.c.conn.RolledBack(f.rollbacks); err != nil {
		return err
	}
	opening, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(sub.Settled, cancel)()
	if f.c.conn.Router.Outlasts(opening, openPatience) {
		if err := f.poll(ctx, sub.Settled); err != nil {
			return err
		}
	}
	if err := f.selection.confirm(ctx); err != nil {
		return err
	}
	if sub.IsOpen() {
		f.selection.opened()
	}
	return f.receive(ctx, sub)
}

func (f *follower) receive(ctx context.Context, sub *conn.Subscription) error {
	defer f.selection.Progress.attach(sub)()
	for began := time.Now(); ctx.Err() == nil; {
		revisions, upTo, ok, over := sub.Take()
		switch {
		case over:
			f.c.conn.Router.Watches.Fallbacks.Add(1)
			f.reached, f.mustRead = max(f.reached, upTo), true
			if time.Since(began) >= stableSubscription {
				f.pause = 0
			}
			return nil
		case ok:
			if err := f.deliver(revisions, upTo); err != nil {
				return err
			}
			continue
		}
		select {
		case <-sub.News():
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// deliver yields what a subscription has verified, apart from what polling has delivered meanwhile.
func (f *follower) deliver(revisions []subscription.Revision, upTo int64) error {
	if upTo < f.from {
		return nil
	}
	var list []changes.Event
	for _, r := range revisions {
		for _, encoded := range r.Events {
			e, err := encoded.Decode()
			if err != nil {
				return Refuse("use a client of the cluster's release", "the replicas agree on an event that this client cannot decode")
			} else if r.Number >= f.from {
				list = append(list, e)
			}
		}
	}
	deliver, err := f.feed().pushed(list, upTo)
	if err != nil {
		return err
	}
	fresh := &f.c.conn.Fresh
	fresh.Agreed(fresh.Mark(), uint64(upTo), false)
	f.from, f.reached = upTo+1, max(f.reached, upTo)
	return deliver()
}

// poll reads the changes up to f.reached, and goes on with later ones until another context ends.
func (f *follower) poll(ctx, until context.Context) error {
	if until.Err() == nil { // or else it only catches up, and needs no news
		defer f.c.conn.Listen()()
	}
	polling := &f.c.conn.Router.Watches.Polling
	polling.Add(1)
	defer polling.Add(-1)
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(until, cancel)()
	for {
		if f.reached > 0 && (f.mustRead || f.from <= f.reached) {
			f.mustRead = false
			if err := f.catchUp(ctx); err != nil {
				return err
			}
		}
		after := max(f.reached, f.from-1)
		if f.c.part.node != nil {
			after = f.reached // a shard that has split never reaches its children's revisions, so it is asked after every rise
		}
		if until.Err() != nil {
			return ctx.Err()
		}
		reached, err := f.c.conn.Beyond(waiting, after, f.rollbacks)
		if errors.Is(err, context.Canceled) && waiting.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			return err
		}
		f.reached, f.mustRead = reached, true
	}
}

// catchUp reads the changes up to f.reached. It reads once even if there are none. It stops at a read that
// gets no further, because a machine that has just become a Publisher may report a version that its log lacks.
func (f *follower) catchUp(ctx context.Context) error {
	for retry, before := true, f.from; retry || before < f.from && f.from <= f.reached; {
		var err error
		before = f.from
		if retry, err = f.read(ctx); err != nil && (!retry || ctx.Err() != nil || !f.c.conn.Router.Rest(ctx)) {
			return err
		}
	}
	return nil
}

func (f *follower) read(ctx context.Context) (retry bool, _ error) {
	select {
	case f.turns <- struct{}{}:
		defer func() { <-f.turns }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	deliver, next, err := f.feed().read(ctx, f.from, f.reached)
	if err = cmp.Or(f.c.conn.RolledBack(f.rollbacks), err); err != nil {
		return unanswered(err), err
	}
	if f.from > f.reached || next == f.from {
		return false, nil
	}
	if err := f.selection.confirm(ctx); err != nil {
		return false, err
	}
	f.from = next
	return false, deliver()
}

// unanswered reports whether a read has failed only because no answer came in time.
func unanswered(err error) bool {
	e, ok := err.(*Error)
	return ok && e.Err == nil
}

// WatchStats say how the watches of a client, in all its keyspaces, get their changes.
type WatchStats struct {
	Subscriptions int64  // watches to which the replicas push changes now, or are about to
	Polling       int64  // watches that read after every write to their keyspace now, which costs the replicas far more
	Fallbacks     uint64 // times that the replicas ended a subscription or did not open it, so that its watch polled
	SenderChanges uint64 // times that a subscription got its events from another replica, because the sender was late, lied or left
}

// WatchStats returns the present figures.
func (c *Client) WatchStats() WatchStats {
	counts := &c.conn.Router.Watches
	return WatchStats{counts.Subscriptions.Load(), counts.Polling.Load(), counts.Fallbacks.Load(), counts.SenderChanges.Load()}
}

package gateway

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

// feedBytes is how much of the newest history all watchers share. Who is further behind
// reads it from the cluster.
const feedBytes = 32 << 20

// feed is what happens in the keyspace that a user may know, while somebody watches.
type feed struct {
	c      *client.Client
	budget *budget
	memory reservation // size, as of the latest add

	streams int // that read it; users.mu guards it
	stop    context.CancelFunc
	pages   atomic.Int32 // watchers of /v1/watch

	mu       sync.Mutex
	recent   []client.Revision // all from first on, ascending; feedBytes and one more at most
	first    int64
	size     int
	rules    int64         // what the user may know depends on them
	revision int64         // up to it all is known; 0: not yet
	prev     bool          // somebody wants to know what was there before
	again    func()        // has run begin anew
	news     chan struct{} // closed when revision rises, or nothing more will be known
	over     error         // why that is so; nil: it is not
}

// newFeed makes a feed that runs until stop.
func newFeed(c *client.Client, b *budget) *feed {
	ctx, cancel := context.WithCancel(context.Background())
	f := emptyFeed(b)
	f.c, f.stop = c, cancel
	go f.run(ctx)
	return f
}

// emptyFeed takes a share of the budget until end.
func emptyFeed(b *budget) *feed {
	b.feeds.Add(1)
	return &feed{budget: b, memory: reservation{parent: b}, news: make(chan struct{}), again: func() {}}
}

// run follows the keyspace. If it lost the thread, because what it wants is forgotten, it
// begins anew at the present, and so do those who have not read the rest. It is over with
// the user's login.
func (f *feed) run(ctx context.Context) {
	for ctx.Err() == nil {
		turn, end := context.WithCancel(ctx)
		f.mu.Lock()
		f.again = end
		prev := f.prev
		f.mu.Unlock()
		now, err := f.c.Execute(turn, kv.Access{Do: kv.AccessStatus})
		if err == nil {
			f.add(now.Revision, nil, prev, true)
			err = f.fill(turn, now.Revision+1, prev)
		}
		renewed := turn.Err() != nil
		end()
		if errors.Is(err, kv.CodeNotLoggedIn) || errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrTrustExpired) || errors.Is(err, client.ErrRolledBack) {
			f.end(err)
			return
		}
		if err != nil && !renewed {
			select {
			case <-ctx.Done():
			case <-time.After(100 * time.Millisecond):
			}
		}
	}
	f.end(ctx.Err())
}

// maxSharedBytes bounds one revision in the feed. Of a larger one, each watcher reads its own keys.
const maxSharedBytes = 64 << 20

var errNotShared = errors.New("the revision is too large for the feed")

// fill adds what happens from a revision on, until that fails.
func (f *feed) fill(ctx context.Context, from int64, prev bool) error {
	fetched := reservation{parent: f.budget}
	defer fetched.release()
	all := client.Selection{PrevKV: prev, Received: func(bytes int) error {
		if int(fetched.size())+bytes > min(maxSharedBytes, f.budget.feedShare()) {
			return errNotShared
		}
		fetched.add(int64(bytes))
		return nil
	}}
	return f.c.FollowOf(ctx, from, all, func(list []client.Revision, upTo int64) error {
		fetched.add(-fetched.size())
		f.add(upTo, list, prev, false)
		return nil
	})
}

func (f *feed) end(why error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.over = why
	f.memory.release()
	f.budget.feeds.Add(-1)
	close(f.news)
}

// ended is why nothing more will be known, nil as long as more may be.
func (f *feed) ended() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.over
}

func (f *feed) add(revision int64, list []client.Revision, prev, anew bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if prev != f.prev {
		return // of the turn before
	}
	if anew {
		f.recent, f.first, f.size = nil, revision+1, 0
	}
	for _, r := range list {
		if r.Number >= f.first {
			f.recent = append(f.recent, r)
			f.size += sizeOf(r)
		}
	}
	share := f.budget.feedShare()
	if most := min(feedBytes, share); f.size > most { // much at once: the rest is copied
		drop := 0
		for f.size > most*3/4 && drop < len(f.recent)-1 {
			f.size -= sizeOf(f.recent[drop])
			drop++
		}
		f.first = f.recent[drop].Number
		f.recent = append([]client.Revision(nil), f.recent[drop:]...)
	}
	if f.size > share {
		f.recent, f.first, f.size = nil, revision+1, 0
	}
	f.memory.add(int64(f.size) - f.memory.size())
	f.revision = max(f.revision, revision)
	close(f.news)
	f.news = make(chan struct{})
}

// remember has it read what was there before each change, from now on.
func (f *feed) remember() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.prev {
		f.prev, f.recent, f.size, f.first = true, nil, 0, math.MaxInt64 // until it has begun anew
		f.again()
	}
}

// renew forgets what was read under older rules than those that a revision has: the user
// may know more by now.
func (f *feed) renew(rules, revision int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.rules == rules {
		return
	}
	f.rules, f.first = rules, max(f.first, revision+1)
	for len(f.recent) > 0 && f.recent[0].Number < f.first {
		f.size -= sizeOf(f.recent[0])
		f.recent = f.recent[1:]
	}
}

func sizeOf(r client.Revision) int {
	n := 64
	for _, e := range r.Events {
		n += 256 + len(e.KV.Key) + len(e.KV.Value)
		if e.Prev != nil {
			n += 256 + len(e.Prev.Key) + len(e.Prev.Value)
		}
	}
	return n
}

func sizeOfAll(list []client.Revision) (bytes int) {
	for _, r := range list {
		bytes += sizeOf(r)
	}
	return bytes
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

// known is the revision up to which everything that happened can be read.
func (f *feed) known() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.revision
}

// compacted is the lowest revision that can be read, if that is above the given one.
func (f *feed) compacted(ctx context.Context, revision int64) int64 {
	result, _ := f.c.Execute(ctx, kv.Changes{From: kv.Position{Revision: revision}, To: revision - 1})
	return result.Compacted
}

// wait returns a channel that is closed when the feed knows more than up to a revision, or
// has ended.
func (f *feed) wait(revision int64) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.revision > revision {
		now := make(chan struct{})
		close(now)
		return now
	}
	return f.news
}

// until waits for the feed to know a revision, or to be over.
func (f *feed) until(ctx context.Context, revision int64) {
	for f.known() < revision && f.ended() == nil && ctx.Err() == nil {
		select {
		case <-f.wait(revision - 1):
		case <-ctx.Done():
		}
	}
}

// follow calls yield with what happens from a revision on, as it comes.
func (f *feed) follow(ctx context.Context, next int64, yield func([]client.Revision) error) error {
	return f.followWithHeartbeat(ctx, next, kv.Interval{}, nil, nil, yield)
}

// followWithHeartbeat is follow that also calls heartbeat at every tick, with the revision up
// to which everything has been yielded. It may leave out the events of other keys.
func (f *feed) followWithHeartbeat(ctx context.Context, next int64, keys kv.Interval, ticks <-chan time.Time, heartbeat func(delivered int64) error, yield func([]client.Revision) error) error {
	for {
		for known := f.known(); next <= known; {
			list, upTo, err := f.read(ctx, next, known, client.Selection{Keys: keys})
			if err == nil {
				list, upTo = begin(list, upTo)
				err = yield(list)
			}
			if err != nil {
				return err
			}
			next = upTo + 1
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

// begin is as much of a list as is passed on at once, and up to where that is all. It is a
// copy: who takes it slowly would else hold all that the feed knew then.
func begin(list []client.Revision, upTo int64) ([]client.Revision, int64) {
	for i, size := 0, 0; i < len(list); i++ {
		if size += sizeOf(list[i]); size >= eventsSize {
			return slices.Clone(list[:i+1]), list[i].Number
		}
	}
	return slices.Clone(list), upTo
}

// read returns revisions from one on, and up to where that is all that happened, at
// most to one that the feed knows. For what is not recent, it asks the cluster for the selection.
func (f *feed) read(ctx context.Context, from, to int64, s client.Selection) (list []client.Revision, upTo int64, err error) {
	list, first := f.cached(from, to)
	if from >= first {
		return list, to, nil
	}
	held := memory.NewHold(ctx)
	defer held.Release()
	s.Received = held.Add
	list, next, err := f.c.RevisionsOf(ctx, from, min(to, first-1), s)
	return list, next - 1, err
}

// cached returns revisions from memory, unless from is before the first that is there.
func (f *feed) cached(from, to int64) (list []client.Revision, first int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if from >= f.first {
		list = f.recent[f.at(from):f.at(to+1)]
	}
	return list, f.first
}

// at is where a revision stands among the recent ones, or would.
func (f *feed) at(revision int64) int {
	at, _ := slices.BinarySearchFunc(f.recent, revision, func(r client.Revision, n int64) int { return cmp.Compare(r.Number, n) })
	return at
}

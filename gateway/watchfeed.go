package gateway

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

const (
	// narrowAfter is how long a subscription may keep ranges that nobody watches any more.
	narrowAfter = 5 * time.Second
	// handoverPatience is how long new watchers wait for a handover before it is forced.
	handoverPatience = 2 * time.Second
	// The pause before a feed replaces a source that has failed.
	leastFeedPause = 10 * time.Millisecond
	mostFeedPause  = time.Second
)

// feed gets the events for all watchers of one login through one subscription.
//
// # The problem
//
// A subscription for each watcher would bring a value once for each of them, and one for the whole
// keyspace would bring every value. But the ranges of a subscription are fixed, while watchers come and
// go. The others must not notice that: they may not miss an event, or have to read it from history,
// which a compaction can remove at any time.
//
// # The steps
//
//  1. The current source writes the events of its ranges to the log. Each watcher reads the log at its own pace.
//  2. A watcher states its interest. If the source covers that, it is admitted at once. Otherwise it
//     waits, and the feed opens a wider source, the successor, at the keyspace's present revision.
//  3. Once the successor is open, and the log has reached the successor's first revision, the current
//     source stops.
//  4. Once the successor has caught up with the log, its events replace the end of the log, and it
//     becomes the current source. The watchers that it covers are admitted.
//  5. Watchers that arrive meanwhile share the next successor. A narrower one takes over in the same way
//     a while after watchers have left.
//
// For example, the source covers /a, the log has reached revision 10, and a watcher of /b arrives at
// revision 14. The successor for /a and /b starts at 15. By the time it is open, the old source has
// logged a put of /a at 16, and stops. The successor brings a put of /b at 15 and that of /a at 16, and
// takes over. The log is now complete for /a as before, and for /b from revision 15 on.
type feed struct {
	c       *client.Client // acts for the login
	who     login
	budget  *budget
	fetched reservation // what the sources have received, and not yet logged
	past    *historyCache
	ofShard bool // it serves the watches of a table; see shardFeeds

	streams int // that hold the feed; users.mu guards it

	mu        sync.Mutex
	log       eventLog
	grants    machine.Grants     // of the gateway's key, as known when the last stream came
	interests map[*interest]bool // admitted; current and successor cover all of them
	waiting   map[*interest]bool // both are bounded by the budget, like their watchers
	current   *source            // nil while idle, after a failure, and during step 4
	successor *source
	burst     burst
	narrowing *time.Timer   // nil unless narrow is due
	pause     time.Duration // before the next source; 0 unless the last one failed
	wanted    int64         // see reach

	rules      int64 // the version of the access rules, as last seen
	rulesSince int64 // the log may lack earlier events, which the user was not allowed to read then

	news chan struct{} // closed when the log's revision rises, or the feed ends
	over error         // why it has ended, or nil
}

// interest is what one watcher needs from a feed.
type interest struct {
	interval kv.Interval
	keys     changes.Span // spanOf(interval), or more if it is confined
	confined bool         // see confine
	prev     bool
	cursor   *cursor
	now      int64 // a revision that the keyspace had reached shortly before

	rules  atomic.Int64 // a version of the access rules that let the user read the interval
	denied atomic.Bool  // a later version did not, so the log may lack its events

	settled <-chan struct{} // closed once since or err is set
	settle  chan struct{}   // the same, if the interest had to wait
	since   int64           // the log has all its events from this revision on, unless it has dropped them
	err     error           // why it was not admitted
}

var closedChannel = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

func newFeed(c *client.Client, who login, b *budget) *feed {
	return &feed{c: c, who: who, budget: b, fetched: reservation{parent: b}, past: newHistoryCache(b), log: newEventLog(b),
		interests: map[*interest]bool{}, waiting: map[*interest]bool{}, news: make(chan struct{})}
}

// want states a watcher's interest. The caller waits until it is settled, and calls forget in any case.
func (f *feed) want(keys kv.Interval, prev bool, now permit, at *cursor) *interest {
	in := &interest{interval: keys, keys: spanOf(keys), prev: prev, cursor: at, now: now.revision, settled: closedChannel}
	in.rules.Store(now.rules)
	f.mu.Lock()
	defer f.mu.Unlock()
	in.confine(f.grants)
	if in.err = f.over; in.err != nil {
		return in
	}
	f.log.hold(at)
	if f.current != nil && f.current.serves(in) && (f.successor == nil || f.successor.serves(in)) {
		f.admit(in)
		return in
	}
	in.settle = make(chan struct{})
	in.settled, f.waiting[in] = in.settle, true
	f.widen()
	return in
}

func (f *feed) admit(in *interest) {
	in.since = max(f.current.from, f.rulesSince)
	f.interests[in] = true
	if f.waiting[in] {
		delete(f.waiting, in)
		close(in.settle)
	}
}

func (f *feed) refuseWaiting(why error) {
	for in := range f.waiting {
		in.err = why
		f.log.release(in.cursor)
		close(in.settle)
	}
	clear(f.waiting)
}

// forget withdraws an interest.
func (f *feed) forget(in *interest) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.interests[in] || f.waiting[in] {
		delete(f.interests, in)
		delete(f.waiting, in)
		f.log.release(in.cursor)
		f.narrowLater()
	}
}

// widen opens a successor for the interests that wait, or in place of a source that has failed.
func (f *feed) widen() {
	if f.successor != nil || (len(f.waiting) == 0 && (f.current != nil || len(f.interests) == 0)) {
		return
	}
	var base coverage
	if f.current != nil {
		base = f.current.coverage
	} else {
		base = base.with(slices.Collect(maps.Keys(f.interests)))
	}
	var from int64
	waiting := slices.Collect(maps.Keys(f.waiting))
	for _, in := range waiting {
		if f.pause == 0 && (from == 0 || in.now < from) { // after a failure, that revision may be the cause
			from = in.now + 1
		}
	}
	f.open(f.burst.widen(base, waiting), from)
	f.narrowLater()
}

func (f *feed) narrowLater() {
	if f.narrowing == nil && f.over == nil {
		f.narrowing = time.AfterFunc(narrowAfter, f.narrow)
	}
}

// narrow drops the ranges that nobody watches, and the subscription if that is all of them.
func (f *feed) narrow() {
	f.mu.Lock()
	f.narrowing, f.burst = nil, burst{}
	interests := slices.Collect(maps.Keys(f.interests))
	f.mu.Unlock()
	needed := coverage{}.with(interests) // sorting many of them under the lock would hold up the events
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case len(f.interests)+len(f.waiting) == 0:
		f.rest()
	case f.successor != nil:
		f.narrowLater()
	case f.current != nil:
		if needed = needed.with(slices.Collect(maps.Keys(f.interests))); !needed.equal(f.current.coverage) {
			f.open(needed, 0)
		}
	}
}

// rest closes the sources and empties the log.
func (f *feed) rest() {
	f.current.close()
	f.successor.close()
	f.current, f.successor, f.wanted, f.pause, f.rulesSince = nil, nil, 0, 0, 0
	f.log.close()
}

// open starts a successor at a revision, or after the present one if from is 0.
func (f *feed) open(c coverage, from int64) {
	f.log.open()
	f.successor = startSource(f, c, from, f.pause)
	f.awaitHandover(f.successor)
}

// awaitHandover limits how long a source that is slow to open, or to make way, keeps new watchers
// waiting. After a forced handover the others may have to read some revisions from history.
func (f *feed) awaitHandover(s *source) {
	time.AfterFunc(handoverPatience, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if s == f.successor && len(f.waiting) > 0 && s.from != 0 {
			f.current.close()
			f.current, s.opened = nil, true
			f.step()
		}
		if s != f.successor {
			return
		}
		if f.awaitHandover(s); f.current == nil && s.from != 0 {
			go f.checkRollback(f.log.revision)
		}
	})
}

// checkRollback ends the feed if the keyspace no longer has a revision that the log has reached. A source
// reports only a rollback that happens while it runs. One that starts later would never catch up with the log.
func (f *feed) checkRollback(logged int64) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	if _, err := f.c.Execute(ctx, kv.Changes{From: kv.Position{Revision: logged + 1}, To: logged}); errors.Is(err, kv.CodeFutureRevision) {
		f.end(client.Refuse("read the keys again, and start a new watch", "%w", client.ErrRolledBack))
	}
}

// began tells the feed the first revision of a source.
func (f *feed) began(s *source, from int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s.from, s.reached = from, from-1
	f.step()
}

// opened tells the feed that a source no longer depends on history.
func (f *feed) opened(s *source) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s.opened = true
	f.step()
}

// received takes the next revisions of a source, which are all of its events up to a revision.
func (f *feed) received(s *source, list []client.Revision, upTo int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s.reached = upTo
	switch s {
	case f.current:
		s.fetched.add(-s.fetched.size())
		f.log.add(list, upTo)
		f.announce()
	case f.successor:
		s.early = append(s.early, list...)
	}
	f.step()
}

func (f *feed) announce() {
	close(f.news)
	f.news = make(chan struct{})
}

// step takes the handover as far as it can go, and asks the replicas for the progress that is missing.
func (f *feed) step() {
	s := f.successor
	if s != nil && s.opened && (f.current == nil || f.log.revision >= s.from-1) {
		f.current.close()
		f.current = nil
		if s.reached >= f.log.revision {
			f.handOver(s)
		} else {
			s.reach(f.log.revision)
		}
	}
	if f.current == nil {
		return
	}
	wanted := f.wanted
	if f.successor != nil {
		wanted = max(wanted, f.successor.from-1)
	}
	f.current.reach(wanted)
}

func (f *feed) handOver(s *source) {
	s.fetched.add(-s.fetched.size())
	f.log.replace(s.from, s.early, s.reached)
	f.current, f.successor, f.pause, s.early = s, nil, 0, nil
	for in := range f.waiting {
		if s.serves(in) {
			f.admit(in)
		}
	}
	f.announce()
	f.widen()
}

// failed replaces a source that has ended by itself, for example because a compaction has overtaken it.
// The next one starts at the present, so the watchers read the revisions in between from history.
func (f *feed) failed(s *source, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch s {
	case f.current:
		f.current = nil
	case f.successor:
		f.successor = nil
	default:
		return
	}
	s.close()
	final := errors.Is(err, kv.CodeNotLoggedIn) || errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrTrustExpired) || errors.Is(err, client.ErrRolledBack)
	verdict := refused(err) && !errors.Is(err, kv.CodeCompacted)
	final = final || f.ofShard && verdict // such as a split, of which nothing else tells the watchers
	switch {
	case final && f.current == nil:
		f.endLocked(err)
		return
	case final || verdict:
		f.refuseWaiting(err) // the current source goes on, because it outlives the expiry of its login
	default:
		f.narrowLater()
	}
	f.pause = flow.Backoff(f.pause, leastFeedPause, mostFeedPause)
	f.widen()
	f.step()
}

// end stops the feed for good.
func (f *feed) end(why error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.endLocked(why)
}

func (f *feed) endLocked(why error) {
	if f.over != nil {
		return
	}
	f.over = why
	f.refuseWaiting(why)
	f.current.close()
	f.successor.close()
	f.current, f.successor = nil, nil
	if f.narrowing != nil {
		f.narrowing.Stop()
	}
	f.past.close()
	f.log.releaseBudget() // its readers finish what it has, and then leave
	close(f.news)
}

// ended returns why the feed has ended, or nil.
func (f *feed) ended() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.over
}

// reach has the log advance to a revision that the keyspace has reached, even if no watched key has changed.
func (f *feed) reach(revision int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.current != nil || f.successor != nil {
		f.wanted = max(f.wanted, revision)
		f.step()
	}
}

// refresh has the log advance to the present, which writes through other gateways may have moved. Without
// it, a client that repeats a progress request until it sees such a write would wait for the next poll.
func (f *feed) refresh(pause time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current.refresh(pause)
}

// until waits until the log has reached a revision, unless nobody watches.
func (f *feed) until(ctx context.Context, revision int64) {
	for ctx.Err() == nil {
		f.mu.Lock()
		done, news := f.log.revision >= revision || len(f.interests) == 0 || f.over != nil, f.news
		f.mu.Unlock()
		if done {
			return
		}
		select {
		case <-news:
		case <-ctx.Done():
		}
	}
}

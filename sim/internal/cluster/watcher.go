package cluster

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// These are the times of the follower in package client.
const (
	openPatience       = 300
	leastPolling       = 50
	mostPolling        = 10 * second
	stableSubscription = 2 * second
)

// selection is what a watcher asks for.
type selection struct {
	ranges   []kv.Interval // they may overlap
	previous bool
	window   int
	user     string // empty unless the keyspace has access rules
}

func (s selection) contains(key []byte) bool {
	return slices.ContainsFunc(s.ranges, func(r kv.Interval) bool { return r.Contains(key) })
}

func (s selection) spans() (spans []changes.Span) {
	for _, r := range s.ranges {
		spans = append(spans, changes.SpanOf(r.Key, r.End))
	}
	return changes.Merge(spans)
}

// watcher follows the changes of a keyspace as package client does. It subscribes, and whenever a
// subscription is over it reads until it has caught up. All that it gets passes through check.
type watcher struct {
	*watching
	selection
	c       *client
	sloth   millis // for which its caller keeps each delivery
	stopped bool

	from    int64 // the next revision to deliver
	reached int64 // by the keyspace, as far as it knows
	pushed  int64 // the last revision whose events a subscription has delivered

	sub       *subscriber // nil while it only reads
	pause     millis      // for which it reads after the next subscription
	pollUntil millis
	mustRead  bool // even if nothing is missing, because the answer says why a subscription has ended
	busy      bool // an operation is under way
	waking    bool

	loggedIn bool
	grants   []grant // the rights that it has had, oldest first
}

func (s *watching) newWatcher(k *keyspace, signer auth.Signer, sel selection, from int64) *watcher {
	x := &watcher{watching: s, selection: sel, c: s.w.newClient(k, signer), from: from}
	x.grants = []grant{{rights: x.presentRights()}}
	s.w.net.endpoints[x.c.key], s.watchers = x, append(s.watchers, x)
	s.w.logf("%v watches %q from revision %d, with window %d, previous values %t, user %q", x, sel.ranges, from, sel.window, sel.previous, sel.user)
	x.wake(0)
	return x
}

func (x *watcher) String() string {
	return fmt.Sprintf("watcher %x of %s", x.c.key[:2], x.c.space.name)
}

func (x *watcher) chronicle() *chronicle { return x.chronicles[x.c.space] }

func (x *watcher) receive(from auth.PublicKey, f *wire.Frame) bool {
	if sub := x.sub; sub != nil && sub.owns(f) {
		x.carry(func() { sub.receive(from, f) })
	} else if f.Kind != subscription.Kind {
		x.c.receive(from, f)
		if x.sub != nil {
			x.sub.recheck()
		}
	}
	return true
}

func (x *watcher) wake(delay millis) {
	if !x.waking {
		x.waking = true
		x.w.after(delay, func() {
			x.waking = false
			x.act()
		})
	}
}

// act takes the next step. In place of the news that a polling client gets, it looks at the reference.
func (x *watcher) act() {
	w := x.w
	switch {
	case x.stopped || x.busy:
	case x.sub != nil && x.sub.State() != subscription.Connecting:
		x.take()
	case x.mustRead || x.from <= x.reached:
		x.mustRead = false
		x.read(kv.Position{Revision: x.from}, max(x.reached, 1), &handover{after: x.from - 1, askedAt: w.now})
	case x.sub == nil && w.now >= x.pollUntil:
		x.sub = x.subscribe()
		x.wake(leastPolling)
	default:
		if x.sub == nil || w.now >= x.sub.beganAt+openPatience {
			x.reached = x.chronicle().last
		}
		x.wake(leastPolling)
	}
}

// take delivers what the subscription has verified, or else falls back to reading if that is over.
func (x *watcher) take() {
	w, sub := x.w, x.sub
	if h := sub.take(); h != nil {
		x.check(h)
		x.from, x.reached = max(x.from, h.upTo+1), max(x.reached, h.upTo)
		if len(h.events) > 0 {
			x.pushed = h.events[len(h.events)-1].KV.Mod
		}
		x.wake(x.sloth)
	} else if sub.State() == subscription.Over {
		w.logf("%v falls back at revision %d", x, x.from)
		w.Coverage["fallbacks"]++
		w.require(sub.Present() <= x.chronicle().last, "watch: %v is told to read up to revision %d, which does not exist", x, sub.Present())
		if w.now >= sub.beganAt+stableSubscription {
			x.pause = 0
		}
		x.sub, x.mustRead, x.reached = nil, true, max(x.reached, sub.Present())
		x.pollUntil, x.pause = w.now+x.pause, flow.Backoff(x.pause, leastPolling, mostPolling)
		x.wake(0)
	}
}

// changesOp returns a read of the changes of an interval that has all selected keys.
func (x *watcher) changesOp(from kv.Position, to, unique int64) kv.Op {
	lowest := slices.MinFunc(x.ranges, func(a, b kv.Interval) int { return bytes.Compare(a.Key, b.Key) })
	keys := kv.Interval{Key: lowest.Key, End: fmt.Append(nil, "~", unique)}
	var op kv.Op = kv.KeyChanges{Changes: kv.Changes{From: from, To: to, PrevKV: x.previous}, Keys: keys}
	if x.user != "" {
		op = x.asUser(op)
	} else if x.table != nil {
		op = kv.InShard{Op: op}
	}
	return op
}

// read adds a page to a handover, and goes on until that ends with a whole revision.
func (x *watcher) read(from kv.Position, to int64, h *handover) {
	x.busy = true
	o := x.c.begin(func(_ *client, unique int64) kv.Op { return x.changesOp(from, to, unique) })
	x.finishWith(o, func(r kv.Result) {
		page, _ := r.Reply.(kv.ChangesReply)
		h.events = append(h.events, slices.DeleteFunc(page.Events, func(e kv.Event) bool { return !x.contains(e.KV.Key) })...)
		switch {
		case x.from != h.after+1: // it has started again meanwhile
		case r.Code != kv.CodeOK:
			x.refused(r)
		case page.Next.Sub > 0:
			x.read(page.Next, page.Next.Revision, h)
		case page.Next.Revision > x.from:
			h.upTo = page.Next.Revision - 1
			x.check(h)
			x.from = page.Next.Revision
		case x.from <= to: // the replicas are still recording a large delete
			x.wake(leastPolling)
		}
	})
}

// finishWith passes on the result of an operation, and then has the watcher go on.
func (x *watcher) finishWith(o *operation, then func(kv.Result)) {
	o.then = func() {
		x.w.after(0, func() { // the session is still reporting its results
			if x.busy = false; x.stopped {
				return
			}
			then(x.w.resultOf(o))
			x.wake(0)
		})
	}
}

// resultOf decodes the result of an operation that is done. CodeMalformed stands for a refusal.
func (w *world) resultOf(o *operation) kv.Result {
	if o.refused {
		return kv.Result{Code: kv.CodeMalformed}
	}
	r, err := kv.DecodeResult(o.result)
	w.check(err)
	return r
}

// refused does what an application does after the error that ends its watch. The client has checked
// that the reference gives the same error.
func (x *watcher) refused(r kv.Result) {
	w, c := x.w, x.chronicle()
	w.logf("%v cannot read revision %d: %v", x, x.from, r.Code)
	switch x.mustRead = true; r.Code {
	case kv.CodeCompacted:
		w.Coverage["watches after a compaction"]++
		if c.breaksIn(x.from-1, c.last) || w.oneIn(2) {
			x.from = c.last + 1
		} else {
			x.from = r.Compacted
		}
	case kv.CodeNotLoggedIn:
		x.guard.login(x)
	case kv.CodeSplit:
		h, _ := shard.Decode(r.Reply.(kv.ShardReply).Header)
		w.Coverage["watches across a split"]++
		x.stop()
		x.newWatcher(x.table.named(h.Children[0]), idealsig.Signer{Key: x.c.key}, x.selection, x.from)
		x.newWatcher(x.table.named(h.Children[1]), w.takeKey(&w.users), x.selection, x.from)
	default:
		w.require(r.Code == kv.CodeMalformed, "watch: %v cannot read its changes: %v", x, r.Code)
		x.wake(leastPolling)
	}
}

func (w *world) takeKey(from *[]auth.Signer) auth.Signer {
	s := (*from)[0]
	*from = (*from)[1:]
	return s
}

// restart ends the watch, and starts another with the same selection.
func (x *watcher) restart(from int64) {
	x.w.logf("%v starts again from revision %d", x, from)
	x.unsubscribe()
	x.from, x.reached, x.pause, x.pollUntil, x.mustRead = from, 0, 0, 0, false
	x.wake(0)
}

func (x *watcher) unsubscribe() {
	if sub := x.sub; sub != nil {
		x.sub = nil
		sub.Close()
		sub.step()
	}
}

// requestProgress asks how far the keyspace has come.
func (x *watcher) requestProgress(revision int64) {
	if x.sub != nil {
		x.sub.Reach(revision)
		x.sub.step()
	}
}

func (x *watcher) subscribed() bool { return x.sub != nil && x.sub.State() == subscription.Open }

func (x *watcher) stop() {
	x.unsubscribe()
	x.c.close()
	x.stopped, x.watchers = true, slices.DeleteFunc(slices.Clone(x.watchers), func(y *watcher) bool { return y == x })
}

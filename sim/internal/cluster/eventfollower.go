package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/state/events"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/machine"
)

// eventFollower follows topics as package client does, and handles its errors as an application does.
// All that it gets passes through eventHistory.check.
type eventFollower struct {
	*watching
	c       *client
	topics  []string // ascending; they include probeTopic
	window  int
	sloth   millis // for which its caller keeps each delivery
	stopped bool

	from    uint64 // the next position to deliver
	reached uint64 // by the keyspace, as far as it knows
	pushed  uint64 // the last event that a subscription has delivered
	number  uint64 // that the next event of its first topic must have, by a versioned read; 0: unknown

	sub       *subscriber // nil while it only reads
	pause     millis      // for which it reads after the next subscription
	pollUntil millis
	mustRead  bool // even if nothing is missing, because the answer says whether it can go on
	busy      bool // an operation is under way
	waking    bool
}

func (x *eventFollower) String() string { return fmt.Sprintf("follower %x", x.c.key[:2]) }

func (x *eventFollower) receive(from auth.PublicKey, f *wire.Frame) bool {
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

func (x *eventFollower) wake(delay millis) {
	if !x.waking {
		x.waking = true
		x.w.after(delay, func() {
			x.waking = false
			x.act()
		})
	}
}

// act takes the next step. In place of the news that a polling client gets, it looks at the history.
func (x *eventFollower) act() {
	w := x.w
	switch {
	case x.stopped || x.busy:
	case x.sub != nil && x.sub.State() != subscription.Connecting:
		x.take()
	case x.mustRead || x.from <= x.reached:
		x.mustRead = false
		x.ask(events.Query{From: x.from, To: x.reached, Topics: x.topics}.Encode(), x.onPage)
	case x.sub == nil && w.now >= x.pollUntil:
		q := events.Query{From: x.from, Topics: x.topics}
		x.sub = openSubscriber(x, x.c, subscription.Options{Op: q.Encode(), Ranges: q.Spans(), Window: x.window, From: int64(x.from)})
		x.wake(leastPolling)
	default:
		if x.sub == nil || w.now >= x.sub.beganAt+openPatience {
			x.reached = x.history.version
		}
		x.wake(leastPolling)
	}
}

// take delivers what the subscription has verified, or else falls back to reading if that is over.
func (x *eventFollower) take() {
	w, sub := x.w, x.sub
	revisions, upTo, ok := sub.Take()
	sub.step()
	if ok {
		var got []machine.Event
		for _, r := range revisions {
			for _, encoded := range r.Events {
				change, err := encoded.Decode()
				w.require(err == nil && change.Pair.Mod == r.Number, "events: %v gets a malformed event at position %d", x, r.Number)
				got, x.pushed = append(got, events.EventOf(change)), uint64(r.Number)
			}
		}
		w.Coverage["events pushed"] += len(got)
		x.history.check(x, got, uint64(sub.taken), uint64(upTo))
		sub.taken = upTo
		x.deliver(got, uint64(upTo))
		x.wake(x.sloth)
	} else if sub.State() == subscription.Over {
		w.Coverage["fallbacks"]++
		if w.now >= sub.beganAt+stableSubscription {
			x.pause = 0
		}
		x.sub, x.mustRead, x.reached = nil, true, max(x.reached, uint64(sub.Present()))
		x.pollUntil, x.pause = w.now+x.pause, flow.Backoff(x.pause, leastPolling, mostPolling)
		x.wake(0)
	}
}

// deliver leaves out what polling has delivered meanwhile.
func (x *eventFollower) deliver(got []machine.Event, upTo uint64) {
	for _, e := range got {
		if e.Position >= x.from && e.Topic == x.topics[0] && x.number != 0 {
			x.w.require(bulletin.Number(e.Value) == x.number, "events: after a versioned read, %v gets number %d in place of %d", x, bulletin.Number(e.Value), x.number)
			x.w.Coverage["events after a versioned read"]++
			x.number++
		}
	}
	x.from, x.reached = max(x.from, upTo+1), max(x.reached, upTo)
}

// ask runs an operation of package events, and passes its answer on.
func (x *eventFollower) ask(op []byte, then func(events.Answer)) {
	w, k := x.w, x.c.space
	x.busy = true
	o := x.c.start(&operation{bytes: op, besideMachine: true})
	var finish func()
	finish = func() {
		if x.stopped {
			return
		} else if !o.refused && !slices.Contains(o.possible, string(o.result)) { // it is tentative; a false one stalls the follower
			w.after(tick, finish)
			return
		}
		k.reads, x.busy = slices.DeleteFunc(k.reads, func(other *operation) bool { return other == o }), false
		if a, ok := events.DecodeAnswer(o.result); ok {
			then(a)
		} else {
			w.require(o.refused, "events: %v gets a malformed answer", x)
			x.mustRead = true
		}
		x.wake(tick)
	}
	o.then = func() {
		k.reads = append(k.reads, o)
		w.after(0, finish)
	}
}

func (x *eventFollower) onPage(a events.Answer) {
	w, h := x.w, x.history
	w.logf("%v reads from %d: status %d, %d events through %d", x, x.from, a.Status, len(a.Events), a.Through)
	switch a.Status {
	case events.OK:
		w.Coverage["events read"] += len(a.Events)
		if a.Through >= x.from {
			h.check(x, a.Events, x.from-1, a.Through)
			x.deliver(a.Events, a.Through)
		}
	case events.Refused:
		w.require(h.everBanned[x.c.key], "access: %v is refused without a ban", x)
		w.Coverage["followers refused"]++
		x.unsubscribe()
		x.busy, x.mustRead = true, true
		w.after(5*leastPolling, func() { x.busy = false; x.wake(0) })
	default:
		replaced := h.breaksIn(x.from-1, h.version)
		w.require(a.Status == events.Lost && (replaced || x.from <= h.compacted), "events: %v cannot go on at %d, with status %d", x, x.from, a.Status)
		w.Coverage[map[bool]string{true: "followers of a replaced history", false: "followers behind a compaction"}[replaced]]++
		if x.restart(a.Through + 1); w.oneIn(2) {
			x.readState()
		}
	}
}

// readState begins again after a versioned read of its first topic's count.
func (x *eventFollower) readState() {
	x.ask(events.VersionedRead(bulletin.Op{Verb: bulletin.Count, Topic: x.topics[0]}.Encode()), func(a events.Answer) {
		x.restart(a.Through + 1)
		x.number = bulletin.Number(a.Result) + 1
	})
}

// restart ends the follower, and starts another with the same topics. No operation may be under way.
func (x *eventFollower) restart(from uint64) {
	x.w.logf("%v starts from position %d", x, from)
	x.unsubscribe()
	x.from, x.reached, x.number, x.pause, x.pollUntil, x.mustRead = from, 0, 0, 0, 0, true
	x.wake(0)
}

func (x *eventFollower) unsubscribe() {
	if sub := x.sub; sub != nil {
		x.sub = nil
		sub.Close()
		sub.step()
	}
}

func (x *eventFollower) subscribed() bool { return x.sub != nil && x.sub.State() == subscription.Open }

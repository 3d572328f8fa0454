package subscription

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/kv"
)

func TestAWriteThatNobodyWantsCostsNothing(t *testing.T) {
	g := newGroup(t, 4)
	for i := range 50 {
		g.watch(fmt.Sprintf("quiet/%d/", i), withPrevious)
	}
	before := g.replicas[0].hub.Stats()
	for i := range 100 {
		g.slot(put(fmt.Sprint("other/", i%3), 3000), put(fmt.Sprintf("quiet/%d", i%50), 3000))
		g.wait(1)
	}
	if after := g.replicas[0].hub.Stats(); after != before || g.replicas[0].hub.Wakes() {
		t.Errorf("the hub has worked:\nbefore %+v\nafter  %+v", before, after)
	}
}

func TestAValueIsBuiltOnceAndSentOnceToEach(t *testing.T) {
	g := newGroup(t, 4)
	g.slot(put("k", 3000))
	watchers := []*watcher{g.watch("k", withPrevious), g.watch("k", withPrevious), g.watch("k")}
	const puts = 200
	for range puts {
		g.slot(put("k", 3000))
		g.wait(1)
	}
	for _, w := range watchers {
		w.check(g.revision())
	}
	if stats := g.replicas[1].hub.Stats(); stats.EventsBuilt != puts || stats.PreviousValuesRead != puts {
		t.Errorf("a replica built %d events and read %d previous values, want %d each", stats.EventsBuilt, stats.PreviousValuesRead, puts)
	}
	events, bytes := g.sum(func(s Stats) uint64 { return s.EventsSent }), g.sum(func(s Stats) uint64 { return s.EventBytesSent })
	if events != 3*puts || bytes/3000/puts != 5 {
		t.Errorf("the group sent %d events with %d values for each put, want %d with 5", events, bytes/3000/puts, 3*puts)
	}
	g.wait(renewTicks)
	if tail := g.sum(func(s Stats) uint64 { return uint64(s.TailBytes) }); tail != 0 {
		t.Errorf("the tails hold %d bytes that were acknowledged", tail)
	}
}

func TestLazyWitnessesSendFewMarks(t *testing.T) {
	g := newGroup(t, 4)
	g.watch("k")
	for range 100 {
		g.slot(put("k", 10))
		g.wait(1)
	}
	prompt, lazy := g.replicas[1].hub.counts.Updates, g.replicas[3].hub.counts.Updates
	if prompt != 1+100 || lazy < 5 || lazy > 1+100/lazyTicks+1 {
		t.Errorf("a prompt witness sent %d updates, and a lazy one %d", prompt, lazy)
	}
}

func TestCompactionInTheSameSlotLosesNothing(t *testing.T) {
	g := newGroup(t, 4)
	g.slot(put("k", 600))
	busy, quiet := g.watch("k", withPrevious), g.watch("quiet")
	g.slot(put("k", 700), put("k", 800), kv.DeleteRange{Interval: kv.Key([]byte("k"))}, put("other", 1), kv.Compact{Revision: 6})
	var previous []int
	for _, e := range busy.events {
		previous = append(previous, len(e.Prev.Value))
	}
	if fmt.Sprint(previous) != "[600 700 800]" || busy.State() != Open {
		t.Errorf("got previous values of %v bytes, in state %d", previous, busy.State())
	}
	if quiet.upTo != 6 {
		t.Errorf("a quiet watcher is at revision %d after a compaction at 6, and could not subscribe again", quiet.upTo)
	}
}

func TestOpeningInThePast(t *testing.T) {
	g := newGroup(t, 4)
	for i := range 10 {
		g.slot(put(fmt.Sprint("k", i%3), 600), put("other", 1))
	}
	g.watch("k", from(4), withPrevious).check(g.revision())
	g.slot(kv.Compact{Revision: 8})
	g.watch("k", from(8)).check(g.revision())
	for _, w := range []*watcher{g.watch("k", from(7)), g.watch("k", from(8), withPrevious)} {
		if w.State() != Over || w.Present() != g.revision() || len(w.events) > 0 {
			t.Errorf("from revision %d: state %d with %d events, and the caller is to read up to %d", w.o.From, w.State(), len(w.events), w.Present())
		}
	}
}

func TestOpeningInTheFuture(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k", from(4))
	for range 4 {
		g.slot(put("k", 1))
	}
	w.check(5)
}

func (g *group) putMany(prefix string, count int) {
	for first := 0; first < count; first += kv.MaxTxnOps {
		var txn kv.Txn
		for i := range kv.MaxTxnOps {
			txn.Then = append(txn.Then, put(fmt.Sprintf("%s%05d", prefix, first+i), 0))
		}
		g.slot(txn)
	}
}

func TestNoMarkReachesALargeDelete(t *testing.T) {
	g := newGroup(t, 4)
	g.putMany("many/", 2400)
	overlapping, other := g.watch("many/023"), g.watch("other")
	g.slot(put("many/02300", 1), kv.DeleteRange{Interval: kv.Prefix([]byte("many/"))}, put("other", 1))
	deleted := g.revision() - 1
	overlapping.check(deleted - 1)
	other.check(g.revision())
	if overlapping.State() != Over || overlapping.Present() != g.revision() || other.State() != Open {
		t.Errorf("the states are %d and %d, and the first is to read up to %d", overlapping.State(), other.State(), overlapping.Present())
	}
	if w := g.watch("many/023", from(deleted)); w.State() != Over || w.upTo >= deleted {
		t.Errorf("a subscription has passed the unfinished delete: state %d at revision %d", w.State(), w.upTo)
	}
	if w := g.watch("many/023", from(deleted+1)); w.State() != Open {
		t.Error("a subscription cannot start after the delete")
	}
}

func TestARevisionAboveTheWindowMustBeRead(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k", withWindow(MinWindow))
	g.slot(put("k", 1), put("k", MinWindow), put("k", 1))
	if w.check(2); w.State() != Over || g.ended(LargeRevision) != 4 {
		t.Errorf("state %d, and %d replicas have ended it", w.State(), g.ended(LargeRevision))
	}
}

func TestSkippedRevisionsEndSubscriptions(t *testing.T) {
	for _, slot := range [][]kv.Op{{kv.Skip{Revision: 100}}, {kv.Skip{Revision: 100}, put("k", 1)}} {
		g := newGroup(t, 4)
		w := g.watch("k")
		g.slot(slot...)
		if w.check(1); w.State() != Over || g.ended(HistoryChanged) != 4 {
			t.Errorf("state %d, and %d replicas have ended it", w.State(), g.ended(HistoryChanged))
		}
	}
}

func asRoot(op kv.Op) kv.Op { return kv.As{User: kv.Root, Op: op} }

func mayRead(prefix string) kv.Access {
	return kv.Access{Do: kv.RoleGrant, Role: "r", Permission: kv.Permission{Interval: kv.Prefix([]byte(prefix)), Read: true}}
}

// secured returns a group in which the user ann may read k/a.
func secured(t *testing.T) *group {
	g := newGroup(t, 4)
	g.slot(kv.Access{Do: kv.UserAdd, User: kv.Root}, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
		kv.Access{Do: kv.UserAdd, User: "ann"}, kv.Access{Do: kv.RoleAdd, Role: "r"}, mayRead("k/a"),
		kv.Access{Do: kv.UserGrant, User: "ann", Role: "r"}, kv.Access{Do: kv.AccessEnable})
	return g
}

func TestRightsAreCheckedWhereEventsAreSelected(t *testing.T) {
	for name, c := range map[string]struct {
		change kv.Op
		ends   bool
	}{
		"a revoked role":              {kv.Access{Do: kv.UserRevoke, User: "ann", Role: "r"}, true},
		"a further permission":        {mayRead("k/b"), true},
		"a new password":              {kv.Access{Do: kv.UserKey, User: "ann"}, true},
		"a deleted user":              {kv.Access{Do: kv.UserDelete, User: "ann"}, true},
		"disabled authentication":     {kv.Access{Do: kv.AccessDisable}, true},
		"a permission for other keys": {mayRead("other"), false},
		"another user":                {kv.Access{Do: kv.UserAdd, User: "ben"}, false},
		"another user's password":     {kv.Access{Do: kv.UserKey, User: "carl"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			g := secured(t)
			g.slot(asRoot(kv.Access{Do: kv.UserAdd, User: "carl"}))
			w := g.watch("k/", asUser("ann"))
			g.slot(asRoot(put("k/a", 1)), asRoot(put("k/b", 1)))
			w.check(3)
			g.slot(asRoot(c.change), asRoot(put("k/a", 1)))
			if ended := w.State() == Over; ended != c.ends || (len(w.events) == 1) != c.ends || (w.upTo == 3) != c.ends {
				t.Errorf("ended is %v, with %s up to revision %d", ended, describe(w.events), w.upTo)
			}
		})
	}
}

func TestEnabledAuthenticationEndsSubscriptions(t *testing.T) {
	g := secured(t)
	g.slot(asRoot(kv.Access{Do: kv.AccessDisable}))
	anonymous, root := g.watch("k"), g.watch("k", asUser(kv.Root))
	g.slot(kv.Access{Do: kv.AccessEnable}, asRoot(put("k", 1)))
	for _, w := range []*watcher{anonymous, root, g.watch("k")} {
		if w.State() != Over || len(w.events) > 0 {
			t.Errorf("subscription %d is in state %d with %s", w.o.Nonce, w.State(), describe(w.events))
		}
	}
}

func TestOnlyItsOwnKeyClosesASubscription(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	for _, r := range g.replicas {
		r.request(bob, (&Request{Serial: 1 << 40, Close: true}).Read(w.o.Nonce, keyspace))
	}
	g.slot(put("k", 1))
	w.check(2)
	w.Close()
	if g.exchange(); g.ended(Closed) != 4 || len(g.replicas[0].hub.topics) != 0 {
		t.Errorf("%d replicas have closed it", g.ended(Closed))
	}
}

func TestOpeningAgainReplacesASubscription(t *testing.T) {
	g := newGroup(t, 1)
	r := g.replicas[0]
	open := func(serial uint64, key string) Stats {
		q := Request{Serial: serial, Role: Sender, Verified: g.revision(), Open: &Opening{Op: kv.Changes{}.Encode(),
			Ranges: []changes.Span{changes.SpanOf([]byte(key), nil)}, Window: MaxWindow}}
		r.request(alice, q.Read(1, keyspace))
		g.toClient = nil
		return r.hub.Stats()
	}
	first, second := open(1, "a"), open(2, "b")
	if second.Opened != 2 || second.Ended[Closed] != 1 || second.SubscriptionBytes != first.SubscriptionBytes {
		t.Errorf("after one opening: %+v\nafter two: %+v", first, second)
	}
	if late := open(1, "a"); late.Opened != 2 {
		t.Error("a delayed opening has replaced a newer one")
	}
	if g.slot(put("a", 1)); r.hub.Stats().EventsBuilt != 0 {
		t.Error("the replaced subscription still selects events")
	}
}

func TestASlowSubscriberIsToldToRead(t *testing.T) {
	g := newGroup(t, 4)
	slow, quick := g.watch("k", withWindow(16<<10)), g.watch("k", withWindow(16<<10))
	slow.stalled = true
	for range 40 {
		g.slot(put("k", 1000))
		g.wait(10)
	}
	if slow.SenderChanges != 0 || g.replicas[0].hub.Stats().Lag == 0 {
		t.Errorf("a full window has caused %d changes of sender, and the lag is %d", slow.SenderChanges, g.replicas[0].hub.Stats().Lag)
	}
	slow.stalled = false
	g.wait(lazyTicks)
	g.exchange()
	slow.check(g.revision())
	slow.stalled = true
	for range 80 {
		g.slot(put("k", 1000))
	}
	if quick.check(g.revision()); slow.State() != Over || g.ended(SlowSubscriber) != 4 {
		t.Errorf("state %d, and %d replicas have ended it", slow.State(), g.ended(SlowSubscriber))
	}
}

func TestEndlessSubscriptionsShutNobodyOut(t *testing.T) {
	g := newGroup(t, 1)
	r := g.replicas[0]
	early := g.watch("k")
	for key := range byte(4) {
		r.flood(auth.PublicKey{9, key}, 1500, "quiet")
		g.wait(20)
	}
	late := g.watch("k", withKey(bob))
	g.slot(put("k", 1))
	early.check(2)
	late.check(2)
	for _, a := range r.hub.accounts.all {
		if r.hub.accounts.weights.Of(a) > g.limits.Subscriptions/2 {
			t.Errorf("one of four keys has %d bytes of subscriptions", r.hub.accounts.weights.Of(a))
		}
	}
	if g.wait(expiryTicks + 2*sweepTicks); len(r.hub.streams) != 2 || len(r.hub.accounts.all) != 2 {
		t.Errorf("%d subscriptions of %d keys outlive their expiry, want the 2 that are renewed", len(r.hub.streams), len(r.hub.accounts.all))
	}
}

func TestAClientThatNeverReadsLosesItsOwnEventsFirst(t *testing.T) {
	g := newGroup(t, 1)
	g.limits.Tail = 1 << 20
	g.wait(1)
	behind := g.watch("k")
	behind.stalled = true
	for i := range 50 {
		g.replicas[0].flood(bob, 1, fmt.Sprintf("hostile/%d/", i))
	}
	g.slot(put("k", 100<<10)) // more than any one subscription of the other key holds
	for i := range 50 {
		g.slot(put(fmt.Sprintf("hostile/%d/", i), 50<<10))
		g.wait(1)
	}
	if behind.State() != Open || g.ended(Overloaded) == 0 {
		t.Errorf("the honest subscription is in state %d, and %d have ended", behind.State(), g.ended(Overloaded))
	}
}

func TestOneKeyGetsItsShareOfWork(t *testing.T) {
	g := newGroup(t, 1)
	r := g.replicas[0]
	honest := g.watch("k")
	const ticks, hostile = 200, 700
	for range ticks {
		r.flood(bob, hostile-len(r.hub.accounts.of(bob).streams), "k")
		var puts []kv.Op
		for range 30 {
			puts = append(puts, put("k", 0))
		}
		g.slot(puts...)
		g.wait(1)
	}
	honest.check(g.revision())
	// Unlimited, the links alone would cost ticks * hostile * 30 * (matchWork + linkWork), four times as much.
	if work, most := r.charged[bob], ticks*keyWorkPerTick+2*maxDebt; work == 0 || work > most || r.charged[alice] != 0 {
		t.Errorf("the hostile key was charged %d, want at most %d, and the honest one %d", work, most, r.charged[alice])
	}
	if g.ended(Overloaded) == 0 {
		t.Error("no subscription has ended")
	}
}

// Whoever may write to a keyspace without authentication may also change its roles in every slot.
func TestChangesOfTheRulesCostTheSubscribersKey(t *testing.T) {
	g := newGroup(t, 1)
	r := g.replicas[0]
	honest := g.watch("k")
	const hostile = 700
	r.flood(bob, hostile, "k")
	for range 50 {
		g.slot(kv.Access{Do: kv.RoleAdd, Role: "r"})
		g.slot(kv.Access{Do: kv.RoleDelete, Role: "r"})
		g.wait(1)
	}
	if left := len(r.hub.accounts.of(bob).streams); left > hostile/2 {
		t.Errorf("the replica still checks %d of %d subscriptions of one key twice in every tick", left, hostile)
	}
	g.slot(put("k", 1))
	honest.check(g.revision())
}

func TestALogoutEndsOnlyTheSubscriptionsOfItsUserAndKey(t *testing.T) {
	g := secured(t)
	loggedOut, otherKey, otherUser := g.watch("k", asUser("ann")), g.watch("k", asUser("ann"), withKey(bob)), g.watch("k", asUser(kv.Root))
	for _, r := range g.replicas {
		r.Observer().LoggedOut("ann", alice[:])
	}
	g.slot(asRoot(put("k/a", 1)))
	if loggedOut.State() != Over || len(loggedOut.events) > 0 {
		t.Errorf("after its logout, a subscription is in state %d with %s", loggedOut.State(), describe(loggedOut.events))
	}
	otherKey.check(2)
	otherUser.check(2)
}

// The subscriber repeats its opening if the first answer is lost.
func TestARepeatedOpeningIsAnsweredAgain(t *testing.T) {
	g := newGroup(t, 1)
	q := Request{Serial: 1, Role: Sender, Verified: g.revision(), Open: &Opening{Op: kv.Changes{}.Encode(),
		Ranges: []changes.Span{changes.SpanOf([]byte("k"), nil)}, Window: MaxWindow}}
	for attempt := range 2 {
		g.toClient = nil
		g.replicas[0].request(alice, q.Read(1, keyspace))
		if opened := g.replicas[0].hub.Stats().Opened; len(g.toClient) != 1 || opened != 1 {
			t.Errorf("attempt %d has %d answers, and %d subscriptions were opened", attempt, len(g.toClient), opened)
		}
	}
}

// A replica that catches up executes many slots before its clock advances.
func TestEventsStayWithinTheirLimitAfterEverySlot(t *testing.T) {
	g := newGroup(t, 1)
	g.limits.Tail = 256 << 10
	g.wait(1)
	r := g.replicas[0]
	r.flood(bob, 1, "k")
	for slot := range 10 {
		r.execute([]kv.Op{put("k", 50<<10)})
		if held := r.hub.Stats().TailBytes; held > g.limits.Tail {
			t.Fatalf("I7: after slot %d the hub holds %d bytes of events", slot, held)
		}
	}
}

package subscription

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/kv"
)

const second = 100 // ticks

// rechained returns a tamper function that edits the revisions of each update, and makes its marks fit them.
func rechained(edit func([]Revision) []Revision) func(*Update) []*Update {
	var link Link
	return func(u *Update) []*Update {
		u.After = link.Revision
		if len(u.Revisions) > 0 {
			u.Revisions = edit(u.Revisions)
		}
		for _, r := range u.Revisions {
			link = link.Extend(r)
		}
		u.Mark = Mark{link, max(u.Mark.Through, link.Revision)}
		return []*Update{u}
	}
}

func forged(revision int64) Revision {
	return Revision{revision, []Event{Encode(changes.Event{Pair: changes.Pair{Key: []byte("k"), Value: []byte("forged"), Mod: revision}})}}
}

// lies are those of a sender. Each has whether f+1 equal marks prove it.
var lies = map[string]struct {
	tamper func() func(*Update) []*Update
	proven bool
}{
	"silence": {func() func(*Update) []*Update { return silence }, false},
	"marks without events": {func() func(*Update) []*Update {
		return func(u *Update) []*Update { u.Revisions = nil; return []*Update{u} }
	}, false},
	"progress past the events": {func() func(*Update) []*Update { return rechained(func([]Revision) []Revision { return nil }) }, false},
	"a forged value": {func() func(*Update) []*Update {
		return rechained(func(r []Revision) []Revision { return []Revision{forged(r[0].Number)} })
	}, true},
	"an omitted event": {func() func(*Update) []*Update {
		return rechained(func(r []Revision) []Revision { return []Revision{{r[0].Number, r[0].Events[1:]}} })
	}, true},
	"reordered events": {func() func(*Update) []*Update {
		return rechained(func(r []Revision) []Revision { slices.Reverse(r[0].Events); return r })
	}, true},
	"another revision": {func() func(*Update) []*Update {
		return rechained(func(r []Revision) []Revision { return []Revision{{r[0].Number + 1000, r[0].Events}} })
	}, true},
	"no previous value": {func() func(*Update) []*Update {
		return rechained(func(r []Revision) []Revision { r[0].Events[0].Previous = nil; return r })
	}, true},
}

func TestLyingSendersDelayEventsByLessThanASecond(t *testing.T) {
	for name, lie := range lies {
		for _, n := range []int{4, 7} {
			t.Run(fmt.Sprint(name, "/", n), func(t *testing.T) {
				g := newGroup(t, n)
				g.slot(put("k1", 1))
				w := g.watch("k", withPrevious)
				liars := g.cfg.Size().F() // the first senders, and so also the first prompt witnesses
				for _, r := range g.replicas[:liars] {
					r.tamper = lie.tamper()
				}
				for i := range 3 {
					g.slot(kv.Txn{Then: []kv.Op{put("k1", i), put("k2", i)}})
					if ticks := w.ticksUntil(g.revision()); ticks > second || (i > 0 && ticks > lazyTicks) {
						t.Fatalf("event %d took %d ticks", i, ticks)
					}
					w.check(g.revision())
				}
				innocent := slices.ContainsFunc(w.Accused, func(seat int) bool { return seat >= liars })
				// A second liar can contradict the first in its own way, which replaces it before f+1 equal marks have come.
				if innocent || (liars == 1 && slices.Contains(w.Accused, 0) != lie.proven) {
					t.Errorf("the subscriber accuses %v", w.Accused)
				}
			})
		}
	}
}

func TestAForgedEventInAQuietRangeIsNeverDelivered(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	g.slot(put("other", 1))
	r := forged(2)
	g.replicas[0].Send(alice, &Update{Nonce: 1, Serial: w.serial, Grant: w.grant, Revisions: []Revision{r}, Mark: Mark{Link{}.Extend(r), 2}})
	g.wait(second)
	if w.check(2); !slices.Equal(w.Accused, []int{0}) {
		t.Errorf("the subscriber accuses %v", w.Accused)
	}
}

func TestProgressNeedsFPlusOneEqualChains(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	g.replicas[0].tamper = rechained(func([]Revision) []Revision { return nil })
	g.replicas[1].lagging, g.replicas[2].tamper = true, silence
	g.slot(put("other", 1), put("k", 1), put("other", 1))
	w.Reach(4)
	g.wait(second)
	if w.upTo > 2 {
		t.Fatalf("the watcher has passed an event that only one replica has announced, and is at revision %d", w.upTo)
	}
	g.replicas[1].lagging = false
	g.slot()
	w.ticksUntil(4)
	w.check(4)
}

func TestProgressComesOnRequestAndWithRenewals(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	g.slot(put("other", 1))
	w.check(1)
	w.Reach(3)
	g.exchange()
	w.check(2)
	g.slot(put("other", 1))
	if ticks := w.ticksUntil(3); ticks > 2*firstAskTicks {
		t.Errorf("a revision that was asked for took %d ticks", ticks)
	}
	g.slot(put("other", 1))
	if ticks := w.ticksUntil(4); ticks < second || ticks > renewTicks {
		t.Errorf("a revision that nobody asked for took %d ticks", ticks)
	}
}

func TestALyingWitnessChangesNothing(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	g.replicas[1].tamper = func(u *Update) []*Update {
		u.Mark, u.Present = Mark{Link{Revision: u.Mark.Through + 50}, 1 << 40}, 1<<40
		return []*Update{u}
	}
	g.slot(put("k", 1))
	if ticks := w.ticksUntil(2); ticks > lazyTicks {
		t.Errorf("the first event took %d ticks", ticks)
	}
	g.slot(put("k", 1)) // another witness is prompt by now
	w.check(3)
	before := g.replicas[0].hub.counts.Updates
	for range 4 * renewTicks / 10 {
		g.slot(put("other", 1))
		g.wait(10)
	}
	if asked := g.replicas[0].hub.counts.Updates - before; w.SenderChanges > 0 || len(w.Accused) > 0 || asked > 16 || w.Present() > g.revision() {
		t.Errorf("%d changes of sender, accused %v, %d requests for marks, present revision %d", w.SenderChanges, w.Accused, asked, w.Present())
	}
}

func TestUpdatesMayBeReorderedRepeatedAndLost(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	var held []*Update
	g.replicas[0].tamper = func(u *Update) []*Update {
		if held = append(held, u); len(held) < 3 {
			return nil
		}
		batch := []*Update{held[2], held[1], held[2], held[0], held[0]}
		held = nil
		return batch
	}
	for range 6 {
		g.slot(put("k", 1))
	}
	if w.check(7); w.SenderChanges > 0 {
		t.Errorf("%d changes of sender", w.SenderChanges)
	}
	for _, r := range g.replicas {
		r.tamper = silence
	}
	g.slot(put("k", 1))
	for _, r := range g.replicas {
		r.tamper = nil
	}
	w.ticksUntil(8)
	w.check(8)
}

func TestCatchingUpThroughASmallWindow(t *testing.T) {
	g := newGroup(t, 4)
	for range 12 {
		g.slot(put("k", 1000))
	}
	w := g.watch("k", from(2), withWindow(MinWindow))
	if w.check(g.revision()); w.SenderChanges > 0 {
		t.Errorf("%d changes of sender", w.SenderChanges)
	}
}

func TestRestartedReplicasRejoinTheChain(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k", withPrevious)
	for _, r := range g.replicas {
		g.slot(put("k", 1))
		w.Disconnected(r.seat)
		r.restart()
		g.slot(put("k", 1))
		w.Reconnected(r.seat)
		g.exchange()
		g.slot(put("k", 1))
		if ticks := w.ticksUntil(g.revision()); ticks > lazyTicks || w.State() != Open {
			t.Fatalf("after the restart of seat %d: state %d, and an event took %d ticks", r.seat, w.State(), ticks)
		}
	}
	w.check(g.revision())
}

func TestASubscriptionNeedsAQuorum(t *testing.T) {
	oldRelease := func(g *group, w *watcher, seat int) {
		w.Receive(seat, (&message.ReadAnswer{Nonce: w.o.Nonce}).Frame(g.cfg, seat), g.now)
		g.exchange()
	}
	g := newGroup(t, 4)
	g.replicas[0].deaf = true
	w := g.watch("k")
	oldRelease(g, w, 0)
	g.slot(put("k", 1))
	if w.check(2); w.State() != Open {
		t.Errorf("beside one replica of an earlier release, the state is %d", w.State())
	}

	g.replicas[1].deaf = true
	refused, unanswered := g.watch("k"), g.watch("k")
	oldRelease(g, refused, 0) // the subscriber tries again without row digests
	oldRelease(g, refused, 0)
	oldRelease(g, refused, 1)
	g.slot(put("k", 1))
	if refused.State() != Over || unanswered.State() != Connecting || len(unanswered.events) > 0 {
		t.Errorf("with two replicas, the states are %d and %d, with %d events", refused.State(), unanswered.State(), len(unanswered.events))
	}
	g.replicas[1].tamper = silence
	if g.wait(3 * renewTicks); unanswered.State() != Over || w.State() != Over {
		t.Errorf("without a quorum, the states stay %d and %d", unanswered.State(), w.State())
	}
}

// A replica that lags has older rights, and so selects fewer keys. A liar that agrees with it must not hide an event.
func TestOnlyTheQuorumsRightsCount(t *testing.T) {
	g := secured(t)
	g.slot(asRoot(put("k/b", 1)))
	g.replicas[0].lagging, g.replicas[1].lagging = true, true // 0 is the liar
	g.slot(asRoot(mayRead("k/b")))
	if w := g.watch("k/", asUser("ann"), from(2)); w.State() != Over || w.upTo != 1 {
		t.Errorf("two replicas with old rights have moved a watcher to revision %d, in state %d", w.upTo, w.State())
	}

	g.replicas[0].lagging = false
	g.slot()
	g.replicas[0].tamper = rechained(func([]Revision) []Revision { return nil })
	w := g.watch("k/", asUser("ann"), from(2))
	w.ticksUntil(2)
	w.check(2)
}

func TestASenderCannotExceedTheWindow(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k", withWindow(MinWindow))
	for i := range int64(1000) { // watcher.step checks the bound
		g.replicas[0].Send(alice, &Update{Nonce: 1, Serial: w.serial, Grant: w.grant, After: i % 2 * 5000, Revisions: []Revision{forged(10 + i)},
			Mark: Mark{Link{Revision: 10 + i}, 10 + i}})
	}
	if g.exchange(); len(w.ledger.marks[0]) > maxMarks {
		t.Errorf("the subscriber holds %d marks of one replica", len(w.ledger.marks[0]))
	}
	g.slot(put("k", 1))
	w.ticksUntil(2)
	w.check(2)
}

func TestASenderCannotPinMemoryWithPadding(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k", withWindow(64<<10))
	liveHeap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	const updates, paddingBytes = 40, 1 << 20
	before, padding := liveHeap(), []Event{{Change: make([]byte, paddingBytes)}}
	for i := range int64(updates) { // no witness contradicts a revision of the far future
		revisions := []Revision{{1, padding}, forged(1000 + i)} // the padding is too old
		if i%2 == 1 {
			revisions = []Revision{forged(1000 + i), {2000, padding}} // or too large
		}
		g.replicas[0].Send(alice, &Update{Nonce: 1, Serial: w.serial, Grant: w.grant, Revisions: revisions})
		g.exchange()
	}
	if grown := liveHeap() - before; len(w.ledger.held) != updates || grown > 4*paddingBytes {
		t.Errorf("%d revisions that cost %d bytes keep %d bytes in memory", len(w.ledger.held), w.ledger.cost, grown)
	}
}

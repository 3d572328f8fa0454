package pbft

import (
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// proposes reports whether a frame of this kind is part of a proposal.
func proposes(kind message.Kind) bool {
	return kind == message.KindPrePrepare || kind == message.KindBatch
}

// A slow primary is left after about two time-outs: half of the requests of the first
// ten execute, and then all [I9].
func TestSlowPrimaryIsLeft(t *testing.T) {
	usual := newTimed(t).run(1, 5)
	for name, late := range map[string]func(to int, kind message.Kind) int{
		"proposes just before the time-out": func(_ int, kind message.Kind) int {
			if proposes(kind) {
				return 4000
			}
			return 2
		},
		"keeps each slot from one of the others, and its own commit": func(to int, kind message.Kind) int {
			switch {
			case kind == message.KindCommit || to == 3 && proposes(kind):
				return 4000
			case proposes(kind):
				return 2700
			}
			return 2
		},
	} {
		g := newTimed(t)
		g.link = func(from, to int, kind message.Kind) int {
			if from == 0 {
				return late(to, kind)
			}
			return 2
		}
		first, later := g.run(1, 5), g.run(1, 5)
		t.Logf("%s: %d and %d requests in 5 s each, %d without it", name, first, later, usual)
		if 2*first < usual || 10*later < 9*usual {
			t.Errorf("I9: a primary that %s: %d and %d requests in 5 s each, %d without it", name, first, later, usual)
		}
	}
}

// What a primary keeps from one backup is fetched from others at the next tick [I9].
func TestWithheldProposalsAreFetched(t *testing.T) {
	g := newTimed(t)
	g.link = func(from, to int, kind message.Kind) int {
		if from == 0 && (kind == message.KindCommit || to == 3 && proposes(kind)) {
			return 4000
		}
		return 2
	}
	if got := g.run(1, 1); got < 50 {
		t.Errorf("I9: %d requests in a second", got)
	}
}

// One that suddenly keeps each batch for 50 ms is left also if not all notice at once:
// when the first has left, the others need its votes, and their slots take as long [I9].
func TestSuddenlySlowPrimaryIsLeft(t *testing.T) {
	testenv.FullTier(t)
	for at := range 5 {
		g := newTimed(t)
		g.all[1].monitor.period.samples, g.all[2].monitor.period.samples = 90, 40
		g.run(3, 1)
		slow := g.now + 2000*at
		g.link = func(from, _ int, _ message.Kind) int {
			if from == 0 && g.now >= slow {
				return 500
			}
			return 2
		}
		if g.run(3, 3); g.all[3].view != 1 || !g.all[3].active {
			t.Errorf("I9: slow from %d ms on: view %d after 3 s", slow/10, g.all[3].view)
		}
	}
}

// A primary is not left because links, disks or clients are slow, nor because clients
// keep their requests from it [I9].
func TestPaceDeposesNobody(t *testing.T) {
	testenv.FullTier(t)
	for _, x := range []struct{ callers, link, disk int }{{1, 100, 5}, {1, 800, 5}, {10, 800, 5}, {60, 2, 600}, {60, 2, 1000}, {60, 2, 2000}} {
		g := newTimed(t)
		random := rand.New(rand.NewPCG(1, 1))
		g.link = func(int, int, message.Kind) int { return x.link }
		g.disk = func(int) int { return x.disk*9/10 + random.IntN(x.disk/5) }
		if got := g.run(x.callers, 20); got < 80 || g.all[1].view != 0 {
			t.Errorf("I9: %d callers, links of %d and disks of %d ms: %d requests, view %d", x.callers, x.link/10, x.disk/10, got, g.all[1].view)
		}
	}
	g := newTimed(t)
	g.asks = func(to int, _ uint64) int {
		if to == 0 {
			return -1
		}
		return 2
	}
	if got := g.run(2, 15); got < 50 || g.all[1].view != 0 {
		t.Errorf("I9: clients that leave the primary out: %d requests in 15 s, view %d", got, g.all[1].view)
	}
	for _, way := range []int{100, 200, 450} { // between a replica with its clients and the others
		g = newTimed(t)
		far := func(from, to int) int {
			if (from == 3) != (to == 3) {
				return way
			}
			return 5
		}
		g.link = func(from, to int, _ message.Kind) int { return far(from, to) }
		g.asks = func(to int, _ uint64) int { return far(3, to) }
		if got := g.run(4, 30); got < 500 || g.all[1].view != 0 || g.all[3].view != 0 {
			t.Errorf("I9: a replica that is %d ms away: %d requests in 30 s, views %d and %d", way/10, got, g.all[1].view, g.all[3].view)
		}
	}
}

// A primary whose disk is much slower than those of the others hands over [I9].
func TestSlowDiskHandsOver(t *testing.T) {
	testenv.FullTier(t)
	for _, ms := range []int{100, 200, 300} {
		g := newTimed(t)
		g.disk = func(id int) int {
			if id == 0 {
				return 10 * ms
			}
			return 20
		}
		if g.run(60, 2); g.all[1].view != 1 || !g.all[1].active {
			t.Errorf("I9: syncs take the primary %d ms: view %d after 2 s", ms, g.all[1].view)
		}
	}
}

// A primary that is quick but keeps every tenth request waiting is left too [I9].
func TestUnfairPrimaryIsLeft(t *testing.T) {
	testenv.FullTier(t)
	g := newTimed(t)
	g.asks = func(to int, number uint64) int {
		if to == 0 && number%10 == 0 {
			return 3000
		}
		return 2
	}
	g.link = func(_, to int, kind message.Kind) int {
		if to == 0 && kind == message.KindRequest {
			return 3000
		}
		return 2
	}
	if g.run(10, 5); g.all[1].view != 1 {
		t.Errorf("I9: view %d after 5 s", g.all[1].view)
	}
}

// While the group copies in bulk, proposals may queue on the primary's link for 250 ms, but not for
// longer, and not after the copy [I9].
func TestCopyingExcusesBoundedQueueing(t *testing.T) {
	testenv.FullTier(t)
	for _, c := range []struct{ ms, viewWhileCopying int }{{150, 0}, {400, 1}} {
		g := newTimed(t)
		g.link = func(from, _ int, kind message.Kind) int {
			if from == 0 && proposes(kind) {
				return 10 * c.ms
			}
			return 2
		}
		for want, copying := range []bool{true, false} {
			for _, r := range g.all {
				r.SetCopying(copying)
			}
			if g.run(3, 5); g.all[1].view != message.View(max(want, c.viewWhileCopying)) {
				t.Errorf("I9: proposals take %d ms, copying %t: view %d after 5 s", c.ms, copying, g.all[1].view)
			}
		}
	}
}

// Delays that were sampled during a copy are still excused when their period ends after it.
func TestCopyingExcusesItsWholePeriod(t *testing.T) {
	m := newPrimaryMonitor(&message.Params{ViewTimeout: 50}, 4)
	for _, m.copying = range []bool{true, false} {
		m.sample(1, nil, nil, 1)
		if got := m.period.queueing(); got != maxQueueTicks {
			t.Errorf("copying %t: %d ticks are allowed, want %d", m.copying, got, maxQueueTicks)
		}
	}
}

// Only a period in which the primary has served requests in time shows that the back-off can shrink.
func TestIdleTimeIsNoSampleOfThePrimary(t *testing.T) {
	c := newCongested(t)
	c.r.monitor.backoff = 1
	if c.wait(5 * c.r.p.ViewTimeout); c.r.monitor.backoff != 1 {
		t.Error("an idle group has forgotten that it has replaced a primary for being slow")
	}
}

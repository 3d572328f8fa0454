package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func renewsLeases(q *message.Request) bool { return string(q.Keyspace) == "renew" }

type dueAt struct {
	anyone
	at int64
}

func (j dueAt) Due() int64 { return j.at }

func (c *congested) renewal(session byte) *message.Request {
	return message.NewRequest(c.cfg, c.client, message.Request{Keyspace: []byte("renew"), Session: message.SessionID{session}, Number: uint64(c.now)}, [][]byte{{0}})
}

// newHolding returns a primary that has proposed a lone renewal of session 1, and holds that of session 2.
func newHolding(t *testing.T) *congested {
	c := newCongested(t)
	c.r = c.replica(0, nil)
	c.r.EnableAnnouncements()
	c.r.EnableFairOrdering()
	c.r.SetRenewals(renewsLeases)
	c.wait(1)
	c.give(FromClient, c.renewal(1).Frame())
	c.give(FromClient, c.renewal(2).Frame())
	c.wait(holdTicks - 2)
	if slots := c.r.log.next - 1; slots != 1 {
		t.Fatalf("the primary has proposed %d slots, want one for the first renewal", slots)
	}
	return c
}

func TestWhatEndsTheHoldOfRenewals(t *testing.T) {
	for name, end := range map[string]func(*congested){
		"a quarter of the timeout": func(c *congested) { c.wait(2) },
		"a shorter timeout":        func(c *congested) { c.r.SetViewTimeout(20); c.step(Flush{}) },
		"a longer timeout":         func(c *congested) { c.r.SetViewTimeout(800); c.wait(2) },
		"another request":          func(c *congested) { c.give(FromClient, c.request(1, 1).Frame()) },
		"a renewal in a loop":      func(c *congested) { c.give(FromClient, c.renewal(1).Frame()) },
		"a full batch":             func(c *congested) { c.r.p.BatchCount = 2; c.give(FromClient, c.renewal(3).Frame()) },
		"a lease about to end":     func(c *congested) { c.r.judge = dueAt{at: c.wall + dueMarginMillis}; c.step(Flush{}) },
		"a relayed copy":           func(c *congested) { c.r.pool.order[1].by.Add(1); c.step(Flush{}) },
		"an overdue request":       func(c *congested) { c.overdue(c.r.pool.order[1].request) },
	} {
		c := newHolding(t)
		if end(c); c.r.log.next != 3 || c.r.holdsRequests() {
			t.Errorf("after %s, the primary has proposed %d slots, want 2", name, c.r.log.next-1)
		}
	}
	c := newHolding(t)
	c.r.judge = dueAt{at: c.wall + 1000}
	if c.give(FromClient, c.renewal(3).Frame()); c.r.log.next != 2 {
		t.Error("a third session or a distant due time has ended the hold")
	}
}

func TestBackupNeedsNoTicksWhileRenewalsMayBeHeld(t *testing.T) {
	c := newCongested(t)
	c.r.EnableFairOrdering()
	c.r.SetRenewals(renewsLeases)
	c.give(FromClient, c.renewal(1).Frame())
	if due := c.r.ClockDue(); due != holdTicks || !c.r.armed() {
		t.Errorf("the next clock is due in %d ticks, want %d", due, holdTicks)
	}
	if c.wait(holdTicks); c.r.ClockDue() != 1 {
		t.Error("the backup does not time a renewal after the hold")
	}
}

// renewing returns a group to which 250 sessions send a renewal every 5 s. The first members know about holds.
func renewing(t *testing.T, knowing int) *besieged {
	g := newBesieged(t)
	g.disk = func(int) int { return 10 }
	for id, r := range g.all {
		if r.EnableFairOrdering(); id < knowing {
			r.SetRenewals(renewsLeases)
		}
	}
	g.every(20, func() { g.send(g.next("renew", byte(g.serial%250)), 1, everyone...) })
	return g
}

func TestHeldRenewalsDeposeNoPrimary(t *testing.T) {
	for knowing, mostSlots := range map[int]message.Seq{4: 50, 1: 260} {
		g := renewing(t, knowing)
		g.run(0, 5)
		for id, r := range g.all {
			if r.view != 0 || r.exec.ordered > mostSlots {
				t.Errorf("I9: %d members know about holds, and replica %d is in view %d after %d slots", knowing, id, r.view, r.exec.ordered)
			}
		}
	}
}

func TestHoldsExcuseNoSlowPrimary(t *testing.T) {
	testenv.FullTier(t)
	g, due := renewing(t, 4), map[uint64]int{}
	g.withholds = func(id int, in Input) bool {
		m, ok := in.(Received)
		if !ok || id != 0 {
			return false
		}
		q, ok := m.Message.Request()
		if ok && due[q.Number] == 0 {
			due[q.Number] = g.now + 3500
			g.after(3500, func() { g.step(id, in) })
		}
		return ok && g.now < due[q.Number]
	}
	if g.run(0, 3); g.all[2].view != 1 {
		t.Errorf("I9: the primary delays renewals by 350 ms, and the view is %d", g.all[2].view)
	}
}

func TestRenewalsPassTheQueueOfTheirKey(t *testing.T) {
	g, r := newLending(t, 0)
	r.SetRenewals(renewsLeases)
	for session := range byte(r.p.PendingCount / 4) {
		g.queue(g.next("renew", session), 0)
	}
	if got := len(r.pool.byKey); got != r.p.PendingCount/8*5 {
		t.Errorf("%d requests are pending, want an eighth of the pool more than without renewals", got)
	}
	renewals := 0
	for _, e := range r.pool.pick(8, r.p.BatchSize, turn{}, func(*entry) bool { return true }) {
		if e.renewal {
			renewals++
		}
	}
	if renewals != 4 {
		t.Errorf("a batch of 8 has %d renewals, want half", renewals)
	}
}

func TestManyCallersShareTheSlotOfATick(t *testing.T) {
	for name, x := range map[string]struct {
		many     bool
		sessions []byte
		want     message.Seq
	}{
		"few callers":          {false, []byte{1, 2, 3}, 3},
		"many callers":         {true, []byte{1, 2, 3}, 1},
		"a caller in a loop":   {true, []byte{1, 1, 1}, 3},
		"one that joins these": {true, []byte{1, 2, 1}, 2},
	} {
		c := newCongested(t)
		c.r = c.replica(0, nil)
		c.r.EnableAnnouncements()
		c.r.EnableFairOrdering()
		c.r.SetManyCallers(x.many)
		c.wait(1)
		for i, session := range x.sessions {
			c.give(FromClient, message.NewRequest(c.cfg, c.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{session}, Number: uint64(i + 1)}, [][]byte{{0}}).Frame())
		}
		if slots := c.r.log.next - 1; slots != x.want {
			t.Errorf("with %s, three requests have taken %d slots in their tick, want %d", name, slots, x.want)
		}
		if c.wait(1); slices.ContainsFunc(c.r.pool.order, func(e *entry) bool { return !e.proposed }) {
			t.Errorf("with %s, a request waits for longer than a tick", name)
		}
	}
}

// The primary must not sleep through a renewal's whole hold, if that only waits for the next tick.
func TestPromptPrimaryHoldsARenewalForOneTick(t *testing.T) {
	g := newTimed(t)
	for _, r := range g.all {
		r.EnableAnnouncements()
		r.EnableFairOrdering()
		r.SetRenewals(renewsLeases)
		r.SetManyCallers(true)
	}
	g.run(0, 1)
	primary := g.all[0]
	renew := func(session byte) {
		q := message.NewRequest(g.cfg, g.client, message.Request{Keyspace: []byte("renew"), Session: message.SessionID{session}, Number: uint64(session)}, [][]byte{{0}})
		for id := range g.all {
			g.step(id, Received{FromClient, g.msg(t, q.Frame())})
		}
	}
	primary.proposePromptly()
	renew(1)
	g.after(50, func() { // that slot has executed, and the tick is not over
		if renew(2); primary.openSlot() != nil || !primary.holdsRequests() {
			t.Fatal("the renewal does not wait for the next tick alone, so the test shows nothing")
		}
		if due := primary.ClockDue(); due != 1 {
			t.Errorf("the next clock is due in %d ticks", due)
		}
	})
	g.run(0, 1)
}

func TestOnlyATightLoopIsSparedTheWaitForTheNextTick(t *testing.T) {
	for pause, held := range map[message.Ticks]bool{tightLoopTicks - 1: false, tightLoopTicks: true} {
		c := newCongested(t)
		c.r = c.replica(0, nil)
		c.r.EnableAnnouncements()
		c.r.EnableFairOrdering()
		c.r.SetManyCallers(true)
		c.wait(1)
		c.give(FromClient, c.request(1, 1).Frame())
		if c.wait(pause); c.r.mayHold(&entry{request: c.request(2, 1)}) != held {
			t.Errorf("a session is back after %d ticks, and that it may be held is %t", pause, !held)
		}
	}
}

func TestTightLoopWaitsBesideManyHeldRequests(t *testing.T) {
	for name, x := range map[string]struct {
		held, looping int
		pause         message.Ticks
		waits         bool
	}{
		"many held requests":     {manyHeld, manyHeld - 2, mixTicks, true},
		"too few of them":        {manyHeld - 1, 0, mixTicks, false},
		"as many from the loops": {manyHeld, manyHeld - 1, mixTicks, false},
		"a load that has ended":  {manyHeld, 0, 2 * mixTicks, false},
	} {
		c := newCongested(t)
		c.r = c.replica(0, nil)
		c.r.EnableFairOrdering()
		c.r.SetManyCallers(true)
		arrives := func(session int) (held bool) {
			return c.r.mayHold(&entry{request: &message.Request{Session: message.SessionID{byte(session)}}})
		}
		c.wait(mixTicks)
		for range 1 + x.looping { // the very first request is not held either
			arrives(0)
		}
		for session := range x.held {
			arrives(1 + session)
		}
		c.wait(x.pause)
		if arrives(0); arrives(0) != x.waits {
			t.Errorf("beside %s, that a tight loop waits is %t", name, !x.waits)
		}
	}
}

// The requests that only wait for the others' sake must not keep the hold going.
func TestTightLoopsAreSparedAgainOnceTheyAreAlone(t *testing.T) {
	c := newCongested(t)
	c.r = c.replica(0, nil)
	c.r.EnableFairOrdering()
	c.r.SetManyCallers(true)
	c.r.holds.mix = requestMix{began: c.r.now, gaining: manyHeld}
	for _, want := range []bool{true, false} {
		c.wait(mixTicks)
		var held bool
		for range 2 * manyHeld {
			held = c.r.mayHold(&entry{request: &message.Request{}})
		}
		if held != want {
			t.Errorf("that a tight loop waits is %t, want %t", held, want)
		}
	}
}

// The sessions are remembered in two generations, and other sessions' requests begin a new one.
func TestSessionIsRememberedForAWholeLoop(t *testing.T) {
	for _, loop := range []message.Ticks{tightLoopTicks, loopTicks} {
		for first := message.Ticks(1); first <= loop; first++ {
			var n arrivals
			for now := message.Ticks(1); now < first+loop; now++ {
				n.gainsByWaiting(message.SessionID{1}, now, loop, 8)
				if now == first {
					n.gainsByWaiting(message.SessionID{2}, now, loop, 8)
				}
			}
			if n.gainsByWaiting(message.SessionID{2}, first+loop-1, loop, 8) {
				t.Fatalf("a session of tick %d is forgotten within %d ticks", first, loop)
			}
		}
	}
}

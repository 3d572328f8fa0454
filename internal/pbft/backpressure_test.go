package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// laggingStore is a pacedStore that admits nothing more.
type laggingStore struct{ pacer flow.WritePacer }

func (s *laggingStore) Pacer() *flow.WritePacer { return &s.pacer }
func (*laggingStore) Delayed(*message.Request)  {}
func (*laggingStore) Saved() message.Seq        { return 0 }
func (*laggingStore) Overrun() bool             { return false }

func newLaggingStore() *laggingStore {
	s := &laggingStore{}
	s.pacer.Executed(0, 1<<30)
	s.pacer.Advance(1, 0, true)
	s.pacer.Executed(0, 1<<30)
	return s
}

func TestOnlyRenewalsPassAClosedPacer(t *testing.T) {
	g := newCrowded(t)
	executed := g.inDebt()
	for _, r := range g.all {
		r.backpressure.store = newLaggingStore()
		r.SetRenewals(func(q *message.Request) bool { return string(q.Keyspace) == "renewal" })
	}
	for want, keyspace := range []string{"write", "renewal"} {
		g.send(g.next(keyspace, byte(want)), 1, everyone...)
		g.run(0, 1)
		if got := executed(); got != want {
			t.Errorf("after a %s, %d requests are executed", keyspace, got)
		}
	}
	g.expectView(0)
}

func pacedReplica(id int) *Replica {
	r := newWorld(4).replica(id, nil)
	r.EnableFairOrdering()
	r.backpressure.store = newLaggingStore()
	return r
}

// compacting is a Judge that always wants another slot.
type compacting struct{ innerJudge }

// innerJudge keeps the field from hiding the method Judge.
type innerJudge = Judge

func (compacting) Due() int64 { return 1 }

func TestRequestsShareTheSlotsOfAPacedCompaction(t *testing.T) {
	r := pacedReplica(0)
	without := r.slotPause()
	r.judge, r.wall = compacting{r.judge}, 1
	if got := r.slotPause(); without != 0 || got != r.p.ViewTimeout/3 {
		t.Errorf("requests pause for %d ticks beside a compaction, and for %d without", got, without)
	}
}

func TestFreeSlotsAreSpreadOverASlowCheckpoint(t *testing.T) {
	r := pacedReplica(1)
	pacer := r.backpressure.store.Pacer()
	pacer.Checkpoint(1)
	pacer.Executed(0, 1<<30)
	pacer.Advance(1+3*uint64(r.p.Log), 0, true)
	if got := r.slotPause(); got != 3 {
		t.Errorf("after 3 ticks for each free slot, requests pause for %d", got)
	}
}

// Backups time a slot that is due, whatever the primary's pacer says [I9].
func TestDueSlotIsDelayedOnlyBriefly(t *testing.T) {
	r := pacedReplica(0)
	r.judge, r.wall = compacting{r.judge}, 1
	for idle, want := range map[message.Ticks]bool{1: true, r.p.ViewTimeout / 2: false} {
		r.now = r.exec.progress + idle
		if got := r.delaysDueSlot(); got != want {
			t.Errorf("I9: after %d idle ticks, the slot is delayed: %t", idle, got)
		}
	}
}

// The other backups may need a view change to reach the checkpoint that frees the log [I9].
func TestFullLogExcusesThePrimaryOnlyForAWhile(t *testing.T) {
	r := pacedReplica(1)
	r.exec.ordered = r.log.high()
	for idle, want := range map[message.Ticks]bool{r.p.ViewMax - 1: true, r.p.ViewMax: false} {
		r.now = r.exec.progress + idle
		if got := r.inGrace(); got != want {
			t.Errorf("I9: after %d idle ticks, the primary is excused: %t", idle, got)
		}
	}
}

// A request can be older than the timeout when the log fills up, because a long queue is no fault [I9].
func TestPrimaryHasAWholeTimeoutAfterAFullLog(t *testing.T) {
	c := newCongested(t)
	c.r.backpressure.store = &laggingStore{}
	c.r.EnableFairOrdering()
	c.give(FromClient, c.request(1, 1).Frame())
	timeout := c.r.p.ViewTimeout
	for range 2 * timeout { // other requests execute
		c.r.exec.progress = c.now
		c.wait(1)
	}
	c.r.exec.ordered = c.r.log.high()
	c.wait(2 * timeout)
	c.r.exec.ordered = 0
	if c.wait(timeout - 1); c.r.view != 0 {
		t.Fatal("I9: the primary is suspected although it has had no time for a slot")
	}
	if c.wait(2); c.r.view != 1 {
		t.Error("I9: a primary that stays silent is not suspected")
	}
}

// The timeout after a full log must begin even if the log never has room again [I9].
func TestLogThatStaysFullEndsTheView(t *testing.T) {
	c := newCongested(t)
	c.r.backpressure.store = &laggingStore{}
	c.r.EnableFairOrdering()
	c.give(FromClient, c.request(1, 1).Frame())
	timeout := c.r.p.ViewTimeout
	c.r.p.ViewMax = 4 * timeout
	c.r.exec.ordered, c.r.exec.progress = c.r.log.high(), c.now
	if c.wait(c.r.p.ViewMax); c.r.view != 0 {
		t.Fatal("I9: the primary is suspected while a full log excuses it")
	}
	if c.wait(timeout + 1); c.r.view != 1 {
		t.Error("I9: a full log excuses the primary for ever")
	}
}

// A faulty primary can propose a request in every tick, and backups must admit those [I9].
func TestForcedRequestsDoNotProlongAPause(t *testing.T) {
	c := newCongested(t)
	r := c.r
	r.backpressure.store = &laggingStore{}
	r.EnableFairOrdering()
	r.exec.ordered = r.log.high() - 1
	c.give(FromClient, c.request(1, 1).Frame())
	if len(r.sharing.excess) != 1 {
		t.Fatal("the request does not wait, although the log is almost full")
	}
	forced := &entry{request: c.request(2, 1)}
	for range maxSlotPause {
		r.fitsPace(forced, true)
		c.wait(1)
	}
	if len(r.sharing.excess) != 0 {
		t.Error("I9: the request still waits after the longest pause")
	}
}

// overrunStore is a pacedStore whose write buffers are full.
type overrunStore struct{ laggingStore }

func (*overrunStore) Overrun() bool { return true }

func TestStalledPrimaryAbdicatesEarlyOnlyDuringASlowCheckpoint(t *testing.T) {
	for slow, want := range map[bool]message.View{false: 0, true: 1} {
		g, store := newCrowded(t), &overrunStore{}
		if slow {
			store.pacer.Executed(0, 1<<30)
			store.pacer.Checkpoint(1)
			store.pacer.Advance(1, 0, true)
			store.pacer.Advance(2, 0, true)
		}
		primary := g.all[0]
		primary.backpressure.store, primary.p.ViewTimeout = store, 300
		g.send(g.next("write", 0), 1, everyone...)
		g.run(0, 1)
		if primary.view != want {
			t.Errorf("slow %t: after a third of the timeout, the primary is in view %d", slow, primary.view)
		}
	}
}

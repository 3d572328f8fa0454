package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// inDebt makes the hostile client exceed its share at some replicas. It returns a function that counts
// that client's executed requests.
func (g *besieged) inDebt(at ...int) (executed func() int) {
	for _, id := range at {
		g.all[id].SetShares(func(q *message.Request, force bool) bool { return force || q.Client != g.key.Public() })
	}
	return func() (count int) {
		for key := range g.all[1].judge.(sessionJudge).done {
			if key.client == g.key.Public() {
				count++
			}
		}
		return count
	}
}

func (g *besieged) expectView(want message.View) {
	g.t.Helper()
	for id, r := range g.all {
		if r.view != want {
			g.t.Errorf("I9: replica %d is in view %d, want %d", id, r.view, want)
		}
	}
}

// One backup relays and announces what exceeds the share everywhere else. It may be faulty, so the
// requests wait. It may also be correct, so it must not lose patience, whether or not the group is idle [I9].
func TestOneBackupTakesNoClientPastItsShare(t *testing.T) {
	for callers := range 2 {
		for _, size := range []int{1, 2 * largeBytes} {
			g := newCrowded(t)
			executed := g.inDebt(0, 1, 2)
			for range 10 {
				g.send(g.next("k", 0), size, 3)
			}
			const seconds = 9
			g.run(callers, seconds)
			if got := executed(); got == 0 || got > 100*seconds/excessTicks {
				t.Errorf("%d requests of %d bytes were ordered beyond their share", got, size)
			}
			g.expectView(0)
		}
	}
}

func TestRelayedRequestsWaitForTheirShare(t *testing.T) {
	g := newCrowded(t)
	executed := g.inDebt(everyone...)
	for range 10 {
		q := message.NewRequest(g.cfg, g.key, g.next("k", 0), [][]byte{{0}})
		g.post(3, message.Send{To: message.ToAll, Frame: q.Frame()})
	}
	g.run(1, 3)
	if got := executed(); got != 1 {
		t.Errorf("%d relayed requests were ordered in 3 s, want 1", got)
	}
	g.all[0].SetShares(nil)
	g.run(1, 1)
	if got := executed(); got != 10 {
		t.Errorf("%d of 10 requests were ordered once the share had room", got)
	}
	g.expectView(0)
}

// The primary's own shares are no excuse once f+1 backups vouch for a request [I9].
func TestVouchedRequestIsOrdered(t *testing.T) {
	for _, debts := range [][]int{{0}, {0, 1}} {
		g := newCrowded(t)
		executed := g.inDebt(debts...)
		g.send(g.next("k", 0), 1, 3)
		g.run(1, 1)
		if executed() != 1 {
			t.Errorf("I9: a request that exceeds its share only at %v is not ordered", debts)
		}
		g.expectView(0)
	}
}

// A faulty backup vouches for requests only to the correct one that has room for them. The primary
// hears one voucher, and is right to hold them back [I9].
func TestVoucherThatThePrimaryDoesNotHearCostsNoView(t *testing.T) {
	g := newCrowded(t)
	g.inDebt(0, 1)
	link := g.link
	g.link = func(from, to int, kind message.Kind) int {
		if from == 2 && to != 3 && kind == message.KindHave {
			return 1 << 30
		}
		return link(from, to, kind)
	}
	for range 10 {
		g.send(g.next("k", 0), 1, 2, 3)
	}
	g.run(1, 5)
	g.expectView(0)
}

// Each backup has another request of one number, so none finds vouchers [I9].
func TestRequestWithoutVouchersIsNotCensored(t *testing.T) {
	g := newCrowded(t)
	g.censor(g.key.Public())
	q := g.next("k", 0)
	for _, id := range others {
		g.send(q, id, id)
	}
	g.run(1, excessPatience/100+2)
	g.expectView(1)
}

// Rule 4 serves every backup. Replica 0 is one only after a view change [I9].
func TestEachBackupGetsARequestOrderedWithoutVouchers(t *testing.T) {
	for _, backup := range []int{0, 2, 3} {
		c := newCongested(t)
		c.r.EnableFairOrdering()
		c.r.SetShares(func(_ *message.Request, force bool) bool { return force })
		for _, id := range []int{0, 2} {
			c.give(id, c.signed(message.KindViewChange, id, message.Encode(&message.ViewChange{View: 1})))
		}
		c.r.monitor.timeout = excessPatience // nobody votes for its heartbeats
		q := c.request(1, 1)
		c.give(backup, q.Frame())
		if c.wait(excessTicks - 1); !c.r.isPrimary() || c.r.pool.find(q).proposed {
			t.Fatalf("the request of backup %d does not wait at the primary of view 1", backup)
		}
		if c.wait(1); !c.r.pool.find(q).proposed {
			t.Errorf("I9: the request of backup %d is not proposed after %d ticks", backup, excessTicks)
		}
	}
}

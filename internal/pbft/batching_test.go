package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// overdue has replica 1 tell the primary that it is timing a request.
func (c *congested) overdue(q *message.Request) {
	c.r.onHave(1, &message.Have{Overdue: true, Requests: []message.Holding{{Digest: q.Frame().Digest(), Size: len(q.Frame().Raw()), Client: q.Client}}})
	c.step(Flush{})
}

func TestWhatEndsTheDelayOfABatch(t *testing.T) {
	ask := func(c *congested, number uint64, size int) { c.give(FromClient, c.request(number, size).Frame()) }
	for name, end := range map[string]func(*congested){
		"spare CPU time":      func(c *congested) { c.r.SetBusy(false); c.step(Flush{}) },
		"a stalled slot":      func(c *congested) { c.wait(1) },
		"enough bytes":        func(c *congested) { c.r.offers.enabled = false; ask(c, 5, fullBatchBytes) },
		"enough requests":     func(c *congested) { c.r.p.BatchCount = 3; ask(c, 5, 1) },
		"a relayed request":   func(c *congested) { c.give(1, c.request(9, 1).Frame()) },
		"a forwarded request": func(c *congested) { c.give(1, c.request(3, 1).Frame()) },
		"an overdue request":  func(c *congested) { c.overdue(c.request(3, 1)) },
	} {
		c := newCongested(t)
		c.r = c.replica(0, nil)
		c.r.EnableAnnouncements()
		c.r.SetBusy(true)
		c.wait(1)
		for number := range uint64(4) {
			ask(c, number+1, 1)
		}
		c.wait(c.r.p.ViewTimeout/4 - 1)
		if slots := c.r.log.next - 1; slots != 2 {
			t.Fatalf("a busy primary has proposed %d slots, want one for each of the first two requests", slots)
		}
		end(c)
		if slots := c.r.log.next - 1; slots != 3 {
			t.Errorf("after %s, it has proposed %d slots, want 3", name, slots)
		}
	}
}

func TestHandOverEndsTheDelaysOnlyBriefly(t *testing.T) {
	for name, x := range map[string]struct {
		relayed uint64 // the number of a request
		pause   message.Ticks
		want    message.Seq
	}{
		"a request that the primary lacked": {relayed: 9, want: 2},
		"one that it had":                   {relayed: 1, want: 4},
		"that, a while ago":                 {relayed: 1, pause: 50, want: 2},
	} {
		c := newCongested(t)
		c.r = c.replica(0, nil)
		c.r.EnableAnnouncements()
		c.r.SetBusy(true)
		c.wait(1)
		c.give(FromClient, c.request(1, 1).Frame())
		c.give(1, c.request(x.relayed, 1).Frame())
		c.r.monitor.timeout *= 2 // nobody votes
		c.wait(x.pause)
		for number := range uint64(3) {
			c.give(FromClient, c.request(number+2, 1).Frame())
		}
		if slots := c.r.log.next - 1; slots != x.want {
			t.Errorf("after the relay of %s, the primary has proposed %d slots, want %d", name, slots, x.want)
		}
	}
}

func TestBusyPrimaryFillsItsSlots(t *testing.T) {
	run := func(busy bool, callers int) (requests, slots int) {
		g := newTimed(t)
		g.link = func(int, int, message.Kind) int { return 30 }
		g.all[0].SetBusy(busy)
		return g.run(callers, 2), int(g.all[0].exec.ordered)
	}
	if requests, slots := run(true, 16); requests < 1000 || requests < 4*slots {
		t.Errorf("%d requests took %d slots", requests, slots)
	}
	idle, _ := run(false, 1)
	if busy, _ := run(true, 1); busy != idle {
		t.Errorf("a lone caller got %d answers from a busy primary, and %d from an idle one", busy, idle)
	}
}

// Votes reach the primary late, so its slots take far longer than the backups can see.
func TestDelayedBatchesDeposeNoPrimary(t *testing.T) {
	for _, late := range []int{200, 800} {
		g := newTimed(t)
		g.asks = func(_ int, number uint64) int { return 200 + int(number*37%200) }
		g.link = func(_, to int, _ message.Kind) int {
			if to == 0 {
				return late
			}
			return 2
		}
		g.all[0].SetBusy(true)
		g.run(4, 20)
		for id, r := range g.all {
			if r.view != 0 {
				t.Errorf("I9: with votes %d ms late, replica %d is in view %d", late/10, id, r.view)
			}
		}
	}
}

func TestWhatLeavesABatchDelayed(t *testing.T) {
	for name, event := range map[string]func(*congested){
		"an overdue request that is unknown": func(c *congested) { c.overdue(c.request(9, 1)) },
		"an announcement":                    func(c *congested) { c.r.onHave(1, &message.Have{}) },
		"a request that lacks holders": func(c *congested) {
			c.give(FromClient, c.request(5, fullBatchBytes).Frame())
		},
	} {
		c := newCongested(t)
		c.r = c.replica(0, nil)
		c.r.EnableAnnouncements()
		c.r.SetBusy(true)
		c.wait(1)
		for number := range uint64(4) {
			c.give(FromClient, c.request(number+1, 1).Frame())
		}
		event(c)
		c.wait(1)
		if slots := c.r.log.next - 1; slots != 2 {
			t.Errorf("after %s, a busy primary has proposed %d slots, want 2", name, slots)
		}
	}
}

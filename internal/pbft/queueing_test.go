package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// saturate makes every frame wait for its receiver's CPU, for up to 30 ms, and those of clients now and then for 100 ms, but keeps each
// link in order. It returns the frames that are sent from then on, by kind.
func (g *timed) saturate() map[message.Kind]int {
	sent, last := map[message.Kind]int{}, map[[2]int]int{}
	queue := func(from, to int) int {
		wait := (g.now*7 + to*131) % 300
		if from == FromClient && g.now/1000%8 == to {
			wait = 1000
		}
		link := [2]int{from, to}
		last[link] = max(last[link], g.now+1+wait)
		return last[link] - g.now
	}
	g.link = func(from, to int, kind message.Kind) int { sent[kind]++; return queue(from, to) }
	g.asks = func(to int, _ uint64) int { return queue(FromClient, to) }
	return sent
}

func TestSaturatedGroupRetransmitsNothing(t *testing.T) {
	extra := func(busy bool) (frames int, sent map[message.Kind]int) {
		g := newTimed(t)
		for _, r := range g.all {
			r.EnableAnnouncements()
			r.EnableFairOrdering()
			r.SetBusy(busy)
		}
		g.run(0, 1)
		sent = g.saturate()
		if done := g.run(128, 3); done < 1000 || slices.ContainsFunc(g.all, func(r *Replica) bool { return r.view > 0 }) {
			t.Fatalf("%d requests are done, and the view is %d", done, g.all[1].view)
		}
		slots := int(g.all[0].log.next - 1)
		for kind, each := range map[message.Kind]int{message.KindBatch: 3, message.KindPrePrepare: 3, message.KindPrepare: 9, message.KindCommit: 12, message.KindRequest: 0, message.KindFetch: 0, message.KindHave: 0} {
			frames += max(sent[kind]-each*slots, 0)
		}
		return frames, sent
	}
	if frames, sent := extra(true); frames > 0 {
		t.Errorf("the replicas have sent %d frames that their slots did not need: %v", frames, sent)
	}
	if frames, _ := extra(false); frames == 0 {
		t.Error("replicas that do not know of the queues repeat nothing either, so the test shows nothing")
	}
}

func TestBusyReplicaStillRepairsALoss(t *testing.T) {
	for name, x := range map[string]struct {
		before func(*congested)
		want   int
	}{
		"at once":             {func(*congested) {}, 1},
		"after a broken link": {func(c *congested) { c.step(LinkUp{Peer: 2}) }, 2},
		"after the queueing":  {func(c *congested) { c.wait(c.r.p.ViewTimeout / 2) }, 2},
	} {
		c := newCongested(t)
		c.r.SetBusy(true)
		q := c.request(1, 1)
		c.give(FromClient, q.Frame())
		c.propose(c.wall, q)
		x.before(c)
		if c.status(2, message.Status{Ask: true, Active: true}); c.sent[message.KindPrepare] != x.want {
			t.Errorf("asked %s, the replica has sent its Prepare %d times, want %d", name, c.sent[message.KindPrepare], x.want)
		}
	}
}

func TestBusyReplicaFetchesAndAsksInTime(t *testing.T) {
	c := newCongested(t)
	c.r.SetBusy(true)
	c.propose(c.wall, c.request(1, 1))
	asked := func() bool {
		_, asked := c.r.store.Asked(message.KindRequest, c.request(1, 1).Frame().Digest(), 0)
		return asked
	}
	if c.wait(c.r.p.ViewTimeout/4 - 1); asked() || c.sent[message.KindStatus] > 0 {
		t.Error("the replica has asked for what may be in its own inbox")
	}
	if c.wait(2); !asked() {
		t.Error("the replica has not fetched a request after a quarter of the view timeout")
	}
	if c.wait(c.r.p.ViewTimeout/4 + 1 + c.r.p.StatusMin); c.sent[message.KindStatus] == 0 {
		t.Error("the replica has not asked for the votes after half of the view timeout")
	}
}

// A busy backup waits before it fetches a request. A client that leaves the backups out must not turn that against the primary.
func TestBusyGroupKeepsItsPrimaryWhenAClientSkipsTheBackups(t *testing.T) {
	t.Run("short of CPU time", func(t *testing.T) { skipBackups(t, true, false) })
	t.Run("with many callers", func(t *testing.T) { skipBackups(t, false, true) })
}

func skipBackups(t *testing.T, busy, manyCallers bool) {
	g := newTimed(t)
	for _, r := range g.all {
		r.EnableAnnouncements()
		r.EnableFairOrdering()
		r.SetBusy(busy)
		r.SetManyCallers(manyCallers)
	}
	g.link = func(int, int, message.Kind) int { return 30 }
	g.asks = func(to int, number uint64) int {
		if to != 0 && number%16 == 0 {
			return -1
		}
		return 30
	}
	if done := g.run(4, 3); done < 100 || slices.ContainsFunc(g.all, func(r *Replica) bool { return r.view > 0 }) {
		t.Errorf("%d requests are done, and the view is %d", done, g.all[1].view)
	}
}

func TestReplicaWithManyCallersRepeatsNothingAtOnce(t *testing.T) {
	c := newCongested(t)
	c.r.SetManyCallers(true)
	q := c.request(1, 1)
	c.give(FromClient, q.Frame())
	c.propose(c.wall, q)
	c.wait(c.r.p.ViewTimeout/2 - 1)
	if c.status(2, message.Status{Ask: true, Active: true}); c.sent[message.KindPrepare] != 1 || c.sent[message.KindStatus] != 0 {
		t.Errorf("the replica has sent %v", c.sent)
	}
}

// One key can open enough connections to count as many callers, so that may delay a fetch only briefly.
func TestReplicaWithManyCallersFetchesSoon(t *testing.T) {
	c := newCongested(t)
	c.r.SetManyCallers(true)
	c.propose(c.wall, c.request(1, 1))
	asked := func() bool {
		_, asked := c.r.store.Asked(message.KindRequest, c.request(1, 1).Frame().Digest(), 0)
		return asked
	}
	if c.wait(c.r.p.ViewTimeout/16 - 1); asked() {
		t.Error("the replica has asked for what may be in its own inbox")
	}
	if c.wait(2); !asked() {
		t.Error("the replica has not fetched a request after a sixteenth of the view timeout")
	}
	if !c.r.stillArriving(message.KindBatch, wire.Digest{1}, -1, c.r.now) || c.r.stillArriving(message.KindViewChange, wire.Digest{1}, -1, c.r.now) {
		t.Error("a missing batch may be queued, but nobody sends a missing ViewChange unasked")
	}
}

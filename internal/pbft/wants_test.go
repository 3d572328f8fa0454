package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// farView is a view of replica 3, which can sign a NewView for it at any time.
const farView message.View = 4<<20 + 3

// batchNaming returns a batch that names any frames as its requests.
func (c *congested) batchNaming(frames ...*wire.Frame) *wire.Frame {
	b := &message.Batch{Time: c.wall}
	for _, f := range frames {
		b.Requests = append(b.Requests, f.Digest())
	}
	return c.plain(message.KindBatch, wire.NoAuthor, message.Encode(b))
}

// prePrepare has the primary of view 0 name any frame as the batch of a slot.
func (c *congested) prePrepare(seq message.Seq, f *wire.Frame) {
	c.give(0, c.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: seq, Digest: f.Digest()})))
}

// decide has the other replicas commit a batch in slot 1 of a view that this one has missed.
func (c *congested) decide(batch *wire.Frame) {
	for _, id := range []int{0, 2, 3} {
		c.give(id, c.plain(message.KindCommit, id, message.Encode(message.Vote{View: 2, Seq: 1, Digest: batch.Digest()})))
	}
	c.give(2, batch)
}

func (c *congested) checkBounds() {
	c.t.Helper()
	c.r.Held(func(what string, have, most int) {
		if have > most {
			c.t.Errorf("I7: %s: %d, where %d are allowed", what, have, most)
		}
	})
}

// An idle group never sweeps, so whatever a forged NewView brought in would stay [I7].
func TestNewViewBringsInNoContent(t *testing.T) {
	c := newCongested(t)
	executed := upTo(100) // no request becomes pending
	c.r.judge = &executed
	view := farView
	for number := range uint64(5) {
		q := c.request(number+1, 1000)
		for _, f := range []*wire.Frame{q.Frame(), c.batchNaming(q.Frame())} {
			view -= 4 // a lower view replaces the wanted NewView
			c.give(3, c.fable(view, 3, f.Digest()))
			if c.r.Awaits(q) || c.r.Misses(f.Digest()) {
				t.Error("I7: a NewView lets a request pass its client's quota")
			}
			c.give(3, f)
			c.wait(1)
		}
	}
	c.checkBounds()
	if held := c.r.store.Usage(); held.RequestBytes != 0 || held.Batches != 0 || held.Wants != c.r.n.Quorum() {
		t.Errorf("I7: forged NewViews left %+v", held)
	}
}

func TestNewViewHidesNoRequestFromThePrimary(t *testing.T) {
	for _, announcements := range []bool{false, true} {
		g := newGroup(t, nil, 1000)
		for _, r := range g.all {
			if announcements {
				r.EnableAnnouncements()
			}
		}
		g.run(1)
		q := g.w.request(1, 1).Frame()
		g.give(3, 0, g.w.fable(farView, 3, q.Digest()))
		for id := range g.all {
			g.give(FromClient, id, q)
		}
		g.run(3 * int(g.w.cfg.Params.ViewTimeout))
		if view := g.all[2].view; view != 0 || g.done[2] == 0 {
			t.Errorf("I9: announcements %v: one backup moved the group to view %d; executed %v", announcements, view, g.done)
		}
	}
}

func TestRequestsAndBatchesDoNotStandInForEachOther(t *testing.T) {
	c := newCongested(t)
	executed := upTo(100)
	c.r.judge = &executed
	request, batch := c.request(1, 1).Frame(), c.batchNaming()
	outer := c.batchNaming(batch)
	c.prePrepare(1, request)
	c.prePrepare(2, outer)
	for _, f := range []*wire.Frame{outer, request, batch} {
		c.give(3, f)
	}
	if held := c.r.store.Usage(); held.RequestBytes != 0 || held.Batches != 1 {
		t.Errorf("I7: the replica holds %+v, want only the batch of slot 2", held)
	}
}

// The old primary names a view-change as a batch, and it still counts for the NewView that needs it.
func TestProposalHidesNoViewChange(t *testing.T) {
	c := newCongested(t)
	var refs []message.ChangeRef
	var changes []*wire.Frame
	for _, id := range []int{0, 2, 3} {
		f := c.signed(message.KindViewChange, id, message.Encode(&message.ViewChange{View: 2}))
		refs, changes = append(refs, message.ChangeRef{Author: id, Digest: f.Digest()}), append(changes, f)
	}
	c.prePrepare(1, changes[1])
	c.give(2, c.signed(message.KindNewView, 2, message.EncodeNewView(2, refs, nil)))
	c.give(2, changes[1])
	if len(c.r.views.fetched) != 1 {
		t.Error("I9: the view-change does not count for the NewView that names it")
	}
}

func TestNewViewHidesNoInvalidBatch(t *testing.T) {
	c := newCongested(t)
	junk := c.plain(message.KindBatch, wire.NoAuthor, []byte{1})
	c.prePrepare(1, junk)
	c.give(3, c.fable(farView, 3, junk.Digest()))
	c.step(Invalid{0, junk})
	if c.r.view != 1 {
		t.Error("I9: the primary of an invalid batch stays")
	}
}

func TestAnnouncementDelaysNoFetchOfABatch(t *testing.T) {
	c := newCongested(t)
	batch := c.batchNaming()
	claim := message.Holding{Digest: batch.Digest(), Size: 1 << 20, Client: c.client.Public()}
	c.give(3, c.plain(message.KindHave, 3, message.Encode(&message.Have{Requests: []message.Holding{claim}})))
	c.prePrepare(1, batch)
	c.wait(1)
	if _, asked := c.r.store.Asked(message.KindBatch, batch.Digest(), 0); !asked {
		t.Error("I9: the replica waits for a client to send the batch")
	}
}

func TestOnlyThePresentViewMarksARequestProposed(t *testing.T) {
	for _, present := range []bool{false, true} {
		c := newCongested(t)
		q, withheld := c.request(1, 1), c.request(2, 1)
		if present {
			c.propose(c.wall, q, withheld)
		} else {
			c.decide(c.batchNaming(q.Frame(), withheld.Frame()))
		}
		if !c.r.Awaits(q) {
			t.Fatal("the batch does not wait for its request")
		}
		c.give(FromClient, q.Frame())
		if got := c.r.pool.find(q).proposed; got != present {
			t.Errorf("I9: batch of the present view: %v; request marked as proposed: %v", present, got)
		}
	}
}

// A client gives the primary a short request, and this backup a long one with the same number [I7].
func TestRivalOfAnExecutedRequestIsDiscarded(t *testing.T) {
	c := newCongested(t)
	short, long := c.request(1, 1).Frame(), c.request(1, 1000).Frame()
	c.give(FromClient, long)
	c.decide(c.batchNaming(short))
	c.give(2, short)
	if c.r.exec.ordered != 1 || c.r.pool.discarded != len(long.Raw()) {
		t.Errorf("I7: after slot %d, %d bytes count towards the next sweep", c.r.exec.ordered, c.r.pool.discarded)
	}
	c.checkBounds()
}

// A sweep can come before the size of a batch is checked [I7].
func TestUncheckedBatchRetainsOnlyItsSize(t *testing.T) {
	c := newCongested(t)
	var executed upTo
	c.r.judge, c.r.p.BatchSize = &executed, 1500
	var bodies []*wire.Frame
	for number := range uint64(8) {
		bodies = append(bodies, c.request(number+1, 1000).Frame())
		c.give(FromClient, bodies[number])
	}
	batch := c.batchNaming(bodies...)
	c.give(0, batch)
	c.prePrepare(c.r.log.high(), batch)
	c.r.log.peek(c.r.log.high()).fetching = true
	executed = 8
	c.wait(1)
	c.r.sweep()
	if held := c.r.store.Usage().RequestBytes; held != 2*len(bodies[0].Raw()) {
		t.Errorf("I7: the batch retains %d bytes, want the two requests that prove it too large", held)
	}
}

func TestRepeatedViewChangeIsKeptOnceForItsNewView(t *testing.T) {
	c := newCongested(t)
	change := c.signed(message.KindViewChange, 3, message.Encode(&message.ViewChange{View: farView}))
	refs := []message.ChangeRef{{Author: 0, Digest: wire.Digest{1}}, {Author: 2, Digest: wire.Digest{2}}, {Author: 3, Digest: change.Digest()}}
	c.give(3, c.signed(message.KindNewView, 3, message.EncodeNewView(farView, refs, nil)))
	for range 10 {
		c.give(3, change)
	}
	if kept := len(c.r.views.fetched); kept != 1 {
		t.Errorf("I7: the replica keeps %d copies", kept)
	}
}

// Such a request is pending through its slot. It must not use up a quota of the pool.
func TestFetchedRequestDoesNotEnterThePool(t *testing.T) {
	c := newCongested(t)
	q := c.request(1, 1)
	c.propose(c.wall, q)
	c.give(0, q.Frame())
	if c.sent[message.KindPrepare] != 1 || c.r.pool.find(q) != nil {
		t.Errorf("the replica has sent %v, and the request is in the pool: %t", c.sent, c.r.pool.find(q) != nil)
	}
}

// A wanted NewView keeps out all those of later views.
func TestNewViewThatNamesJunkIsGivenUp(t *testing.T) {
	c := newCongested(t)
	junk := c.plain(message.KindViewChange, 0, []byte{1})
	c.give(2, c.fable(2, 2, junk.Digest()))
	if !c.r.wantsChange(junk.Digest()) {
		t.Fatal("the NewView is not wanted")
	}
	c.step(Invalid{2, junk})
	c.give(3, c.fable(3, 3, wire.Digest{3}))
	if c.r.wantsChange(junk.Digest()) || !c.r.wantsChange(wire.Digest{3}) {
		t.Error("I9: the replica still waits for a NewView that it can never accept")
	}
}

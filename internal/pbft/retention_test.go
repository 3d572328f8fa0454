package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The others execute empty batches, while the primary gives this backup a rival for each slot [I7].
func TestPrimaryAloneFillsFewSlots(t *testing.T) {
	c := newCongested(t)
	executed := upTo(1 << 20) // no request becomes pending
	c.r.judge = &executed
	limit, empty, withheld := 2*c.r.p.Window, c.batchNaming(), c.request(1000, 1).Frame()
	for seq := message.Seq(1); seq <= limit+2; seq++ {
		q := c.request(uint64(seq), 1).Frame()
		rival := c.batchNaming(q, withheld)
		c.prePrepare(seq, rival)
		c.give(0, rival)
		c.give(0, q)
		c.replay(seq, empty)
	}
	c.r.sweep()
	if held := c.r.store.Usage().RequestBytes / len(withheld.Raw()); held != int(limit) || c.r.exec.ordered != limit+2 {
		t.Errorf("I7: after %d slots the backup holds the requests of %d rivals, want %d", c.r.exec.ordered, held, limit)
	}
}

// A backup that has missed the votes of many slots goes on voting [I9].
func TestReplayedProposalsFreeTheirPlaces(t *testing.T) {
	c := newCongested(t)
	empty := c.batchNaming()
	c.give(0, empty)
	for seq := message.Seq(1); seq <= 2*c.r.p.Window+2; seq++ {
		c.prePrepare(seq, empty)
		if !c.r.log.peek(seq).voted {
			t.Fatalf("I9: slot %d got no vote", seq)
		}
		c.replay(seq, empty)
	}
}

// replay has f+1 peers claim to have executed a batch.
func (c *congested) replay(seq message.Seq, batch *wire.Frame) {
	for _, id := range []int{2, 3} {
		c.status(id, message.Status{Active: true, Executed: seq, Base: seq - 1, Claims: []wire.Digest{batch.Digest()}})
	}
	c.give(2, batch)
}

func TestOneReplicaRetainsNoRequests(t *testing.T) {
	for name, refer := range map[string]func(*congested, *wire.Frame){
		"a proposal far ahead": func(c *congested, batch *wire.Frame) { c.prePrepare(c.r.log.high(), batch) },
		"a proposal for a later view": func(c *congested, batch *wire.Frame) {
			c.give(3, c.signed(message.KindPrePrepare, 3, message.Encode(message.Vote{View: farView, Seq: 1, Digest: batch.Digest()})))
		},
		"a claim": func(c *congested, batch *wire.Frame) {
			c.status(3, message.Status{Executed: 1, Claims: []wire.Digest{batch.Digest()}})
		},
	} {
		c := newCongested(t)
		var executed upTo
		c.r.judge = &executed
		q := c.request(1, 1000).Frame()
		batch := c.batchNaming(q)
		c.give(FromClient, q)
		c.give(0, batch)
		refer(c, batch)
		executed = 1
		c.wait(1)
		c.r.sweep()
		if held := c.r.store.Usage(); held.RequestBytes != 0 || held.Batches != 1 {
			t.Errorf("I7: %s retains %+v, want the batch without its request", name, held)
		}
	}
}

func TestSweepReleasesRequestsThatLeftThePool(t *testing.T) {
	c := newCongested(t)
	for number := range uint64(3) {
		c.give(FromClient, c.request(number+1, 1).Frame())
	}
	c.r.pool.discard(c.r.pool.oldest())
	c.r.sweep()
	if held := len(c.r.pool.order); held != 2 {
		t.Errorf("I7: the pool refers to %d requests, of which 2 are pending", held)
	}
}

// A peer's certificate retains requests only while a new view can still need them [I7, I9].
func TestSettledCertificateRetainsNoRequests(t *testing.T) {
	c := newCongested(t)
	q := c.request(1, 1000).Frame()
	batch := c.batchNaming(q)
	certificate := c.prepared(message.Vote{Seq: 1, Digest: batch.Digest()})
	c.give(3, c.signed(message.KindViewChange, 3, message.Encode(&message.ViewChange{View: 1, Prepared: []message.Prepared{certificate}})))
	for _, f := range []*wire.Frame{batch, q} {
		c.r.isComplete(c.r.views.latest[3]) // it fetches what is missing
		c.give(3, f)
	}
	for settled, want := range []int{len(q.Raw()), 0} {
		c.r.log.low, c.r.exec.ordered = message.Seq(settled), message.Seq(settled)
		c.r.sweep()
		if held := c.r.store.Usage().RequestBytes; held != want {
			t.Errorf("I7: with slot %d settled, the certificate retains %d bytes, want %d", settled, held, want)
		}
	}
}

// On a slow link, checkpoints can come faster than the requests of one batch [I9].
func TestSweepKeepsWhatAReplayHasFetched(t *testing.T) {
	c := newCongested(t)
	first, second := c.request(1, 1).Frame(), c.request(2, 1).Frame()
	c.replay(1, c.batchNaming(first, second))
	c.give(2, first)
	c.r.sweep()
	c.replay(1, c.batchNaming(first, second)) // the next statuses renew the fetch
	c.give(2, second)
	if c.r.exec.ordered != 1 {
		t.Error("I9: the sweep has dropped a request of the slot that is being replayed")
	}
}

// The backup enters a view by its NewView alone, after the old primary has used up every place [I9].
func TestNewViewFreesThePlacesOfOldProposals(t *testing.T) {
	c := newCongested(t)
	limit, empty, rival := 2*c.r.p.Window, c.batchNaming(), c.batchNaming(c.request(1, 1).Frame())
	for seq := range limit {
		c.prePrepare(seq+1, rival)
		c.replay(seq+1, empty)
	}
	var refs []message.ChangeRef
	for _, id := range []int{0, 2, 3} { // as if fetched, so that the backup does not join them first
		body := &message.ViewChange{View: 2}
		f := c.signed(message.KindViewChange, id, message.Encode(body))
		c.r.views.latest[id] = &change{ViewChange: body, frame: f, author: id}
		refs = append(refs, message.ChangeRef{Author: id, Digest: f.Digest()})
	}
	c.give(2, c.signed(message.KindNewView, 2, message.EncodeNewView(2, refs, nil)))
	c.give(2, empty)
	c.give(2, c.signed(message.KindPrePrepare, 2, message.Encode(message.Vote{View: 2, Seq: limit + 1, Digest: empty.Digest()})))
	if c.r.view != 2 || !c.r.log.peek(limit+1).voted {
		t.Errorf("I9: the first slot of view %d got no vote", c.r.view)
	}
}

package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// In these tests a faulty backup has stopped voting, so the group needs every correct one
// before the request timer expires [I9].

func TestBackupAsksForAProposalAboveItsWindow(t *testing.T) {
	for from, want := range map[int]int{0: 1, 3: 0} { // only the primary's link vouches for an unchecked frame
		c := newCongested(t)
		c.status(2, message.Status{Active: true})
		vote := message.Vote{Seq: c.r.log.high() + c.r.p.Window + 1, Digest: c.batchNaming().Digest()}
		if c.r.Wants(from, c.msg(t, c.signed(message.KindPrePrepare, 0, message.Encode(vote))).Message) {
			t.Fatal("a proposal above the window is admitted")
		}
		c.wait(c.r.p.StatusMin + 1)
		if got := c.sent[message.KindStatus]; got != want {
			t.Errorf("I9: %d status requests after a proposal from replica %d, want %d", got, from, want)
		}
	}
}

func TestSlotIsRepeatedOnceThePeerHasRoom(t *testing.T) {
	c := newCongested(t)
	p := c.r.p
	c.give(3, c.signed(message.KindViewChange, 3, message.Encode(&message.ViewChange{View: 1, Stable: c.stable(p.Interval)})))
	c.prePrepare(p.Log+1, c.batchNaming())
	for want, stable := range []message.Seq{0, p.Interval} {
		c.sent[message.KindPrePrepare] = 0
		c.status(2, message.Status{Ask: true, Active: true, Stable: stable, Executed: p.Log})
		if got := c.sent[message.KindPrePrepare]; got != want {
			t.Errorf("I9: a peer with the stable checkpoint %d got the proposal %d times, want %d", stable, got, want)
		}
	}
}

func TestRefusedRequestIsFetchedAtOnce(t *testing.T) {
	c := newCongested(t)
	q := c.request(1, 1000)
	f := q.Frame()
	c.r.p.ClientSize = 1
	claim := message.Holding{Digest: f.Digest(), Size: len(f.Raw()), Client: q.Client}
	c.give(3, c.plain(message.KindHave, 3, message.Encode(&message.Have{Requests: []message.Holding{claim}})))
	c.wait(headStart + 8)
	c.give(3, f) // late, so that the link looks slow, and over the client's quota
	c.propose(c.wall, q)
	c.wait(2)
	if _, asked := c.r.store.Asked(message.KindRequest, f.Digest(), 0); !asked {
		t.Error("I9: the backup waits for a request that it has already refused")
	}
}

func TestEquivocatorHidesNoStableCertificate(t *testing.T) {
	c := newCongested(t)
	k := message.Checkpoint{Seq: c.r.p.Interval, Time: 1}
	c.give(3, c.signed(message.KindCheckpoint, 3, message.Encode(message.Checkpoint{Seq: k.Seq, Time: 2})))
	for _, author := range []int{0, 2, 3} {
		c.give(0, c.signed(message.KindCheckpoint, author, message.Encode(k)))
	}
	if c.r.log.low != k.Seq {
		t.Error("I9: the backup cannot assemble the certificate that the primary sends")
	}
}

// The primary has refused a request for its quota, and a backup's relay overtakes the word that it is overdue.
func TestOverdueRequestIsFetchedAgain(t *testing.T) {
	c := newCongested(t)
	c.r.view, c.r.p.ClientSize = 1, 1
	q := c.request(1, 1000)
	have := message.Have{Requests: []message.Holding{{Digest: q.Frame().Digest(), Size: len(q.Frame().Raw()), Client: q.Client}}}
	c.give(2, c.plain(message.KindHave, 2, message.Encode(&have)))
	c.wait(headStart)
	c.give(2, q.Frame())
	have.Overdue = true
	c.give(2, c.plain(message.KindHave, 2, message.Encode(&have)))
	if c.sent[message.KindFetch] != 2 {
		t.Errorf("I9: the primary sent %d fetches, want one before and one after the request was overdue", c.sent[message.KindFetch])
	}
}

// The liar's list of checkpoints is full of distant ones, so its real vote would be dropped as too old.
func TestDistantCheckpointsHideNoStableCertificate(t *testing.T) {
	c := newCongested(t)
	for i := range message.Seq(c.r.checkpoints.perAuthor) {
		c.give(3, c.signed(message.KindCheckpoint, 3, message.Encode(message.Checkpoint{Seq: 1<<40 + i})))
	}
	k := message.Checkpoint{Seq: c.r.p.Interval, Time: 1}
	for _, author := range []int{0, 2, 3} {
		c.give(0, c.signed(message.KindCheckpoint, author, message.Encode(k)))
	}
	if c.r.log.low != k.Seq {
		t.Error("I9: the backup cannot assemble the certificate that the primary sends")
	}
	c.checkBounds()
}

// A liar that keeps reporting a higher view ends ever fewer views, and delays no other peer's return.
func TestReadmissionBacksOffForEachPeer(t *testing.T) {
	c := newCongested(t)
	minute := 2 * c.r.p.ViewMax
	abdicates := func(peer int, age message.Ticks) bool {
		view := c.r.view/4*4 + 5 // the next of this replica
		c.r.view, c.r.active, c.r.views.entered = view, true, c.now
		c.now += age
		c.step(Clock{c.now, c.wall})
		c.status(peer, message.Status{View: view + 1})
		return c.r.view > view
	}
	expect := func(peer int, waits ...message.Ticks) {
		for _, minutes := range waits {
			if abdicates(peer, minutes*minute-1) || !abdicates(peer, minutes*minute) {
				t.Fatalf("I9: replica %d does not wait for exactly %d minutes", peer, minutes)
			}
		}
	}
	expect(3, 1, 2, 4, 8, 16, 32, 64, 64)
	expect(2, 1)
	abdicates(3, 24*60*minute) // a day without trouble
	expect(3, 2)
}

func TestEquivocatorCannotRetractACheckpoint(t *testing.T) {
	c := newCongested(t)
	k := message.Checkpoint{Seq: c.r.p.Interval, Time: 1}
	c.give(3, c.signed(message.KindCheckpoint, 3, message.Encode(k)))
	c.give(3, c.signed(message.KindCheckpoint, 3, message.Encode(message.Checkpoint{Seq: k.Seq, Time: 2})))
	for _, author := range []int{0, 2} {
		c.give(author, c.signed(message.KindCheckpoint, author, message.Encode(k)))
	}
	if c.r.log.low != k.Seq {
		t.Error("I9: a vote that nobody agrees with has displaced one of the certificate")
	}
}

func TestReplicaThatFetchesStateGetsTheOpenSlots(t *testing.T) {
	c := newCongested(t)
	stable := c.r.p.Interval + c.r.p.Window
	for _, author := range []int{0, 2, 3} {
		c.give(author, c.signed(message.KindCheckpoint, author, message.Encode(message.Checkpoint{Seq: stable, Time: 1})))
	}
	c.give(0, c.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: stable + 1, Digest: c.request(1, 1).Frame().Digest()})))
	c.wait(1)
	c.status(2, message.Status{Ask: true, Active: true, Stable: stable})
	if c.sent[message.KindPrePrepare] != 1 {
		t.Errorf("I9: a peer that lacks the stable state gets %v, but not the proposal above it", c.sent)
	}
}

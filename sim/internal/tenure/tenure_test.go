package tenure

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// newWatch watches four replicas, of which the last is faulty.
func newWatch() *Watch {
	return New(&message.Config{Members: []auth.PublicKey{{1}, {2}, {3}, {4}}, Params: message.Defaults()}, func(id int) bool { return id != 3 })
}

// vote has replicas vote for a slot on timely links.
func vote(w *Watch, view message.View, seq message.Seq, ids ...int) {
	for _, id := range ids {
		w.Sent(voteBy(w.cfg, id, view, seq), true)
	}
}

func voteBy(cfg *message.Config, id int, view message.View, seq message.Seq) *wire.Frame {
	kind, digest := message.KindPrepare, wire.Digest{1}
	if id == cfg.Primary(view) {
		kind = message.KindPrePrepare
	}
	var body wire.Writer
	body.U64(uint64(view))
	body.U64(uint64(seq))
	return wire.EncodeSigned(wire.Header{Kind: uint8(kind), Author: uint16(id)}, append(body.B, digest[:]...), idealsig.Signer{Key: cfg.Members[id]}.Sign)
}

func TestViewSettlesOnAFreshSlotWithEveryCorrectVote(t *testing.T) {
	w := newWatch()
	expect := func(settled bool, after string) {
		t.Helper()
		if w.Settled() != settled {
			t.Fatalf("after %s, settled is %t", after, !settled)
		}
	}
	vote(w, 0, 1, 0, 1)
	vote(w, 0, 2, 0, 2)
	vote(w, 4, 1, 2)
	expect(false, "votes for different slots and views")
	vote(w, 0, 1, 2)
	expect(true, "every correct vote")
	w.Sent(voteBy(w.cfg, 0, 0, 3), false)
	vote(w, 0, 3, 0, 1, 2)
	expect(false, "the repetition of a slot from a time of faults")
	if text, excuse := w.Event(0, 1, pbft.Event{Kind: pbft.EventLeft, View: 1, Reason: message.ReasonTimeout}); text != "" || excuse != Unsettled {
		t.Errorf("leaving an unsettled view is reported as %q, with the excuse %q", text, excuse)
	}
	vote(w, 1, 3, 1, 0, 2)
	expect(true, "the same slot in the next view")
}

func TestLeavingASettledViewNeedsAnExcuse(t *testing.T) {
	minute := 2 * message.Defaults().ViewMax
	for _, x := range []struct {
		why    message.Reason
		age    message.Ticks
		excuse Excuse
	}{
		{message.ReasonTimeout, minute, ""}, {message.ReasonSlow, minute, ""}, {message.ReasonJoin, minute, ""}, {message.ReasonDisk, minute, ""},
		{message.ReasonAlone, minute * 9 / 10, ""}, {message.ReasonAlone, minute, yielded}, {message.ReasonStop, 0, cleanStop}, {message.ReasonZone, 0, zoneChange},
		{message.ReasonSlow, message.Defaults().ViewTimeout - 1, earlyVerdict}, {message.ReasonSlow, message.Defaults().ViewTimeout, ""}, {message.ReasonTimeout, 0, ""},
	} {
		w := newWatch()
		w.Event(minute, 1, pbft.Event{Kind: pbft.EventEntered, View: 1})
		vote(w, 1, 1, 1, 0, 2)
		text, excuse := w.Event(minute+x.age, 1, pbft.Event{Kind: pbft.EventLeft, View: 2, Reason: x.why})
		if excuse != x.excuse || (text == "") == (excuse == "") || w.Settled() {
			t.Errorf("%+v: reported %q with the excuse %q; still settled: %t", x, text, excuse, w.Settled())
		}
	}
}

func TestPrimaryThatStartsToLieMayLoseItsView(t *testing.T) {
	w := newWatch()
	vote(w, 0, 1, 0, 1, 2)
	w.correct = func(id int) bool { return id != 0 }
	if text, excuse := w.Event(0, 1, pbft.Event{Kind: pbft.EventLeft, View: 1, Reason: message.ReasonTimeout}); text != "" || excuse != "" {
		t.Errorf("deposing a liar is reported as %q, with the excuse %q", text, excuse)
	}
}

func TestViewDoesNotSettleAboveASlotThatLacksACorrectVote(t *testing.T) {
	w := newWatch()
	vote(w, 0, 1, 0, 1) // replica 2 abstains
	if vote(w, 0, 2, 0, 1, 2); w.Settled() {
		t.Fatal("the view has settled although only a view change can fill its first slot")
	}
	w.Committed(1) // the liar has voted
	if vote(w, 0, 3, 0, 1, 2); !w.Settled() {
		t.Error("a slot that has every correct vote, and is not committed yet, keeps the view from settling")
	}
}

// A primary repeats the proposals of its NewView to a backup that lags. Nobody commits those slots again.
func TestRepeatedProposalOfACommittedSlotDoesNotKeepAViewUnsettled(t *testing.T) {
	w := newWatch()
	w.Committed(1)
	w.Event(0, 1, pbft.Event{Kind: pbft.EventEntered, View: 1})
	vote(w, 1, 1, 1)
	if vote(w, 1, 2, 1, 0, 2); !w.Settled() {
		t.Error("the view does not settle, so its primary could be deposed unnoticed")
	}
}

func TestOnlyEarlierSlotsOfItsOwnKeepAViewUnsettled(t *testing.T) {
	w := newWatch()
	vote(w, 0, 1, 0)
	w.Event(0, 1, pbft.Event{Kind: pbft.EventEntered, View: 1})
	vote(w, 1, 2, 1)
	vote(w, 1, 3, 1)
	if vote(w, 1, 2, 0, 2); !w.Settled() {
		t.Error("a slot of the last view, or a later one in flight, keeps the view from settling")
	}
}

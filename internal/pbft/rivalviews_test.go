package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestTwoNewViewsOfOneViewAccuseItsPrimary(t *testing.T) {
	w := newWorld(4)
	r := w.replica(3, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	for _, d := range []wire.Digest{{7}, {8}} {
		r.Step(Received{1, w.msg(t, w.fable(1, 1, d))}, &e)
	}
	if len(e.Accused) != 1 || e.Accused[0].Culprit != 1 || e.Accused[0].Charge != message.ChargeEquivocation {
		t.Errorf("I6: accused %v", e.Accused)
	}
}

// A proposal that has overtaken two NewViews must not be lost with the first of them.
func TestEarlyProposalWaitsForItsOwnView(t *testing.T) {
	w := newWorld(4)
	r := w.replica(3, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	early := w.signed(message.KindPrePrepare, 2, message.Encode(message.Vote{View: 2, Seq: 1, Digest: wire.Digest{1}}))
	r.Step(Received{2, w.msg(t, early)}, &e)
	for view := message.View(1); view <= 2; view++ {
		var refs []message.ChangeRef
		var changes []*wire.Frame
		for id := range 3 {
			f := w.signed(message.KindViewChange, id, message.Encode(&message.ViewChange{View: view}))
			refs, changes = append(refs, message.ChangeRef{Author: id, Digest: f.Digest()}), append(changes, f)
		}
		for _, f := range append(changes, w.signed(message.KindNewView, int(view), message.EncodeNewView(view, refs, nil))) {
			r.Step(Received{int(f.Author), w.msg(t, f)}, &e)
			r.Step(Synced{r.wal.appended}, &e)
		}
		if r.view != view || !r.active {
			t.Fatalf("setup: view %d, active %t", r.view, r.active)
		}
	}
	if s := r.log.peek(1); s == nil || s.proposal == nil || s.proposal.Frame.Digest() != early.Digest() {
		t.Error("the proposal was not accepted in its view")
	}
}

// A crash can leave the record of a view without the NewView that led to it. The primary then has no
// ViewChange of its own, and must not start that view a second time (D2).
func TestPrimaryWithoutItsOwnViewChangeStartsNoView(t *testing.T) {
	w := newWorld(4)
	r, e := w.restarted(t, Applied{}, func(old *Replica) { old.wal.logView(old.eff, 1, nil) })
	r.catchUp.joining = false
	for _, id := range []int{0, 2, 3} {
		r.Step(Received{id, w.msg(t, w.signed(message.KindViewChange, id, message.Encode(&message.ViewChange{View: 1})))}, e)
	}
	if r.view != 1 || r.active {
		t.Errorf("D2: view %d, active %t", r.view, r.active)
	}
}

// A lagging replica can verify a NewView only with the ViewChanges that it names, and all their holders may restart.
func TestRestartedReplicaKeepsTheViewChangesOfItsView(t *testing.T) {
	w := newWorld(4)
	var refs []message.ChangeRef
	var basis []*change
	for _, id := range []int{0, 2, 3} {
		f := w.signed(message.KindViewChange, id, message.Encode(&message.ViewChange{View: 2}))
		refs, basis = append(refs, message.ChangeRef{Author: id, Digest: f.Digest()}), append(basis, &change{frame: f})
	}
	r, _ := w.restarted(t, Applied{}, func(old *Replica) {
		old.wal.logView(old.eff, 2, nil)
		old.wal.logNewView(old.eff, w.msg(t, w.signed(message.KindNewView, 2, message.EncodeNewView(2, refs, nil))).Message, basis)
	})
	for _, ref := range refs {
		if c := r.views.find(ref.Digest); c == nil || c.author != ref.Author {
			t.Errorf("the ViewChange of replica %d is restored as %+v", ref.Author, c)
		}
	}
}

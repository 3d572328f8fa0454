package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// a null certificate of view 4 must win over a certificate of view 3.
func TestNullBatchOfAHigherViewWins(t *testing.T) {
	w := newWorld(4)
	x := wire.Digest{0xee}
	null4 := w.prepared(message.Vote{View: 4, Seq: 1})           // null batch, prepared (and maybe committed) in view 4
	old3 := w.prepared(message.Vote{View: 3, Seq: 1, Digest: x}) // of a replica that was cut off since view 3
	ch := func(id int, p message.Prepared) *change {
		return &change{ViewChange: &message.ViewChange{View: 5, Prepared: []message.Prepared{p}}, author: id}
	}
	_, picks := choose([]*change{ch(0, null4), ch(1, null4), ch(3, old3)}, 5)
	if picks[0].Digest != (wire.Digest{}) {
		t.Fatalf("I1: view 5 re-proposes %v of view 3 although the null batch is prepared in view 4", picks[0].Digest)
	}
}

// TestNewViewTakesTheHighestCertificate: X was prepared in view 1 by one
// replica, Y in view 2 by a quorum and perhaps committed; in whatever order
// the view-changes stand, view 3 must carry on with Y.
func TestNewViewTakesTheHighestCertificate(t *testing.T) {
	w := newWorld(4)
	x, y := wire.Digest{1}, wire.Digest{2}
	all := []message.Prepared{w.prepared(message.Vote{View: 1, Seq: 1, Digest: x}), w.prepared(message.Vote{View: 2, Seq: 1, Digest: y}), w.prepared(message.Vote{View: 2, Seq: 1, Digest: y})}
	for turn := range all {
		var changes []*change
		for id := range all {
			changes = append(changes, &change{ViewChange: &message.ViewChange{View: 3, Prepared: []message.Prepared{all[(id+turn)%len(all)]}}, author: id})
		}
		if _, picks := choose(changes, 3); len(picks) != 1 || picks[0].Digest != y {
			t.Fatalf("I1: view 3 carries on with %v of view 1, though view 2 prepared %v", picks, y)
		}
	}
}

// replica 3, Byzantine, alone, drives a correct replica out of its view.
func TestNewViewOfALaterViewDeposesNobody(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	// Its own view-change for view 2: any frame that the victim holds will do.
	vc := w.signed(message.KindViewChange, 3, message.Encode(&message.ViewChange{View: 2}))
	r.Step(Clock{Now: 1, Wall: 1}, &e)
	r.Step(Received{3, w.msg(t, vc)}, &e)
	if r.view != 0 || !r.active {
		t.Fatal("setup")
	}
	v := message.View(1<<32 - 5)
	for w.cfg.Primary(v) != 3 {
		v++
	}
	refs := []message.ChangeRef{{Author: 0, Digest: wire.Digest{1}}, {Author: 1, Digest: wire.Digest{2}}, {Author: 3, Digest: vc.Digest()}}
	nv := w.signed(message.KindNewView, 3, message.EncodeNewView(v, refs, nil))
	m := w.msg(t, nv)
	if !r.Wants(3, m.Message) {
		t.Fatal("not wanted")
	}
	r.Step(Received{3, m}, &e)
	if r.view != 0 || !r.active {
		t.Fatalf("I9: one Byzantine replica moved a correct one from view 0 to view %d, active %v; records %d", r.view, r.active, len(e.Records))
	}
}

// a primary's pre-prepares of an unsynced NewView leave.
func TestUnsyncedNewViewDoesNotLeak(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil) // primary of view 1
	x := wire.Digest{}
	var e Effects
	r.Step(Clock{Now: 1, Wall: 1}, &e)
	_ = x
	// view-changes of 2 and 3; 2's has slot 2 prepared as null? use slot 1,2 with null cert of view 0 impossible for a correct one: use real digest
	b := &message.Batch{Time: 1}
	bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(b))
	r.store.AddBatch(bf, b)
	cert := w.prepared(message.Vote{View: 0, Seq: 1, Digest: bf.Digest()})
	r.Step(Received{2, w.msg(t, w.signed(message.KindViewChange, 2, message.Encode(&message.ViewChange{View: 1, Prepared: []message.Prepared{cert}})))}, &e)
	r.Step(Received{3, w.msg(t, w.signed(message.KindViewChange, 3, message.Encode(&message.ViewChange{View: 1})))}, &e)
	e.Reset()
	if r.view != 1 {
		t.Fatal("setup: not joined")
	}
	r.tryNewViewForTest(&e)
	if !r.active || r.wal.viewDurable() {
		t.Fatalf("setup: active %v synced %d votable %d", r.active, r.wal.synced, r.wal.votable)
	}
	for _, s := range e.Eager {
		if message.Kind(s.Frame.Kind) == message.KindPrePrepare {
			t.Fatal("left early already")
		}
	}
	e.Reset()
	bad := w.signed(message.KindPrepare, 3, message.Encode(message.Vote{View: 1, Seq: 1, Digest: wire.Digest{9}}))
	r.Step(Received{3, w.msg(t, bad)}, &e)
	for _, s := range e.Eager {
		if message.Kind(s.Frame.Kind) == message.KindPrePrepare && int(s.Frame.Author) == 1 {
			t.Fatalf("I6: own pre-prepare of view 1 left although NewView(1) is not durable (synced %d < votable %d)", r.wal.synced, r.wal.votable)
		}
	}
}

func (r *Replica) tryNewViewForTest(e *Effects) {
	r.eff = e
	r.tryNewView()
	r.eff = nil
}

// a view-change of a group of 64.
func TestViewChangeOf64FitsAFrame(t *testing.T) {
	for _, n := range []int{31, 40, 64} {
		w := newWorld(n)
		c := &message.ViewChange{View: 1, Stable: nil}
		p := w.prepared(message.Vote{View: 0, Seq: 1, Digest: wire.Digest{1}})
		for seq := 1; seq <= int(w.cfg.Params.Log); seq++ {
			p.Seq = message.Seq(seq)
			c.Prepared = append(c.Prepared, p)
		}
		if size := len(message.Encode(c)) + wire.SignedOverhead; size > wire.MaxFrame {
			t.Errorf("%d replicas: a view-change has %d bytes, a frame at most %d", n, size, wire.MaxFrame)
		}
	}
}

// NewViews that name nothing make wants without bound.
func TestForgedNewViewsLeaveNothing(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	for i := 1000; i > 0; i-- {
		v := message.View(4*i + 3)
		var refs []message.ChangeRef
		for id := 1; id < 4; id++ {
			refs = append(refs, message.ChangeRef{Author: id, Digest: wire.Digest{byte(i), byte(i >> 8), byte(id)}})
		}
		m := w.msg(t, w.signed(message.KindNewView, 3, message.EncodeNewView(v, refs, nil)))
		if r.Wants(3, m.Message) {
			r.Step(Received{3, m}, &e)
		}
		r.Step(Clock{message.Ticks(1002 - i), 1}, &e)
	}
	if r.store.Usage().Wants > 100 {
		t.Fatalf("1000 frames of one Byzantine replica left %d wants, each fetched for ever, the timer armed: %v", r.store.Usage().Wants, r.armed())
	}
}

// a fable takes the view-changes of the accepted NewView away.
func TestForgedNewViewForgetsNoChanges(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	for _, id := range []int{2, 3} {
		r.Step(Received{id, w.msg(t, w.signed(message.KindViewChange, id, message.Encode(&message.ViewChange{View: 1})))}, &e)
	}
	r.Step(Synced{r.wal.appended}, &e)
	r.Step(Synced{r.wal.appended}, &e)
	if !r.active || len(r.views.basis) != 3 {
		t.Fatal("setup", r.active, len(r.views.basis))
	}
	refs := []message.ChangeRef{{Author: 1, Digest: wire.Digest{1}}, {Author: 2, Digest: wire.Digest{2}}, {Author: 3, Digest: wire.Digest{3}}}
	r.Step(Received{3, w.msg(t, w.signed(message.KindNewView, 3, message.EncodeNewView(7, refs, nil)))}, &e)
	var carry Effects
	r.Carry(0, &carry)
	n := 0
	for _, rec := range carry.Records {
		if rec[0] == recChange {
			n++
		}
	}
	if n != 3 || len(r.views.basis) != 3 {
		t.Fatalf("of the accepted NewView's 3 view-changes %d are kept, and %d go into the next log", len(r.views.basis), n)
	}
}

// a wanted executable check that the far jump cuts a correct replica off for ever.
func TestNobodyIsDrivenFarAhead(t *testing.T) {
	w := newWorld(4)
	a, c := w.replica(1, nil), w.replica(2, nil)
	var e Effects
	a.Step(Clock{1, 1}, &e)
	c.Step(Clock{1, 1}, &e)
	vc := w.signed(message.KindViewChange, 3, message.Encode(&message.ViewChange{View: 2}))
	a.Step(Received{3, w.msg(t, vc)}, &e)
	for range 2 {
		v := a.view + 1<<32 - 8
		for w.cfg.Primary(v) != 3 {
			v++
		}
		refs := []message.ChangeRef{{Author: 0, Digest: wire.Digest{1}}, {Author: 1, Digest: wire.Digest{2}}, {Author: 3, Digest: vc.Digest()}}
		a.Step(Received{3, w.msg(t, w.signed(message.KindNewView, 3, message.EncodeNewView(v, refs, nil)))}, &e)
	}
	e.Reset()
	if a.views.own == nil {
		return
	}
	c.Step(Received{1, w.msg(t, a.views.own.frame)}, &e)
	for _, ev := range e.Events {
		if ev.Reason == message.ReasonFarView {
			t.Fatalf("two frames moved replica 1 to view %d; replica 2 in view %d refuses its view-change: %v", a.view, c.view, ev.Reason)
		}
	}
}

// consequence of 1 at a correct replica that executed the null batch of view 4.
func TestExecutedNullIsNotContradicted(t *testing.T) {
	w := newWorld(4)
	r := w.replica(0, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	r.view, r.active = 4, true
	null4 := w.prepared(message.Vote{View: 4, Seq: 1})
	old3 := w.prepared(message.Vote{View: 3, Seq: 1, Digest: wire.Digest{0xee}})
	r.eff = &e
	s := r.log.slot(1)
	s.cert = &null4
	r.deliver(1, wire.Digest{}, r.store.Batch(wire.Digest{})) // committed and executed in view 4
	r.wal.logExecuted(r.eff, 1, wire.Digest{})
	r.leave(5, message.ReasonTimeout)
	r.eff = nil
	c1 := w.signed(message.KindViewChange, 1, message.Encode(&message.ViewChange{View: 5, Prepared: []message.Prepared{null4}}))
	c3 := w.signed(message.KindViewChange, 3, message.Encode(&message.ViewChange{View: 5, Prepared: []message.Prepared{old3}})) // correct, was cut off in view 4
	r.Step(Received{1, w.msg(t, c1)}, &e)
	r.Step(Received{3, w.msg(t, c3)}, &e)
	// what the correct primary 1 of view 5 builds
	used := []*change{r.views.own, r.views.latest[1], r.views.latest[3]}
	_, picks := choose(used, 5)
	var refs []message.ChangeRef
	for _, c := range used {
		refs = append(refs, message.ChangeRef{Author: c.author, Digest: c.frame.Digest()})
	}
	frames := []*wire.Frame{w.signed(message.KindPrePrepare, 1, message.Encode(picks[0]))}
	r.Step(Received{1, w.msg(t, w.signed(message.KindNewView, 1, message.EncodeNewView(5, refs, frames)))}, &e)
	if r.halted {
		t.Fatalf("all replicas but one silent are correct, and replica 0 halts: %v", e.Halt)
	}
}

// TestJoin: one replica in a higher view moves nobody, f+1 move everybody, by
// whatever they make their view known.
func TestJoin(t *testing.T) {
	for _, kind := range []message.Kind{message.KindViewChange, message.KindStatus} {
		w := newWorld(4)
		r := w.replica(1, nil)
		var e Effects
		r.Step(Clock{1, 1}, &e)
		tell := func(id int) {
			if kind == message.KindViewChange {
				r.Step(Received{id, w.msg(t, w.signed(kind, id, message.Encode(&message.ViewChange{View: 2})))}, &e)
			} else {
				r.Step(Received{id, w.msg(t, w.plain(kind, id, message.Encode(&message.Status{View: 2})))}, &e)
			}
		}
		tell(2)
		if r.view != 0 || !r.active {
			t.Fatalf("I9: %v of one replica moved another to view %d", kind, r.view)
		}
		tell(3)
		if r.view != 2 || r.active {
			t.Fatalf("I9: after %v of f+1 replicas in view 2 a replica stays in view %d", kind, r.view)
		}
	}
}

// A primary that has restarted may have signed another NewView, of which only the others can remind it (D6).
func TestJoiningPrimaryStartsNoView(t *testing.T) {
	c := newCongested(t)
	change := message.Encode(&message.ViewChange{View: 1})
	c.give(0, c.signed(message.KindViewChange, 0, change))
	c.r.catchUp.joining = true // it restarts, with its own view-change in the log
	c.give(2, c.signed(message.KindViewChange, 2, change))
	if c.sent[message.KindNewView] != 0 {
		t.Error("it has sent a NewView before a quorum has answered")
	}
	for _, id := range []int{0, 2} {
		c.status(id, message.Status{View: 1, Counter: c.r.catchUp.counter})
	}
	if c.sent[message.KindNewView] != 1 {
		t.Errorf("I9: after joining, it has sent %d NewViews", c.sent[message.KindNewView])
	}
}

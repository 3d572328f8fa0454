package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// TestReplicaShowsABadBatch: what a replica says of an invalid batch is proven,
// and it leaves the view at once.
func TestReplicaShowsABadBatch(t *testing.T) {
	w := newWorld(4)
	false1 := resigned(message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: 1}, [][]byte{[]byte("x")}).Frame())
	named := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: 1, Requests: []wire.Digest{false1.Digest()}}))
	none := w.plain(message.KindBatch, wire.NoAuthor, []byte("no batch"))
	for _, b := range []*wire.Frame{named, none} {
		r := w.replica(1, nil)
		var e Effects
		r.Step(Clock{1, 1}, &e)
		r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: 1, Digest: b.Digest()})))}, &e)
		if b == named {
			r.Step(Received{0, w.msg(t, b)}, &e)
			r.Step(Flush{}, &e)
			r.Step(Invalid{0, false1}, &e)
		} else {
			r.Step(Invalid{0, b}, &e)
		}
		if r.view != 1 || len(e.Accused) != 1 || message.NewOpener(w.cfg, auth.Ed25519{}).Verify(e.Accused[0]) != nil {
			t.Errorf("I6: view %d, accused %v", r.view, e.Accused)
		}
	}
}

// TestReplicaShowsABadNewView: so is what it says of each kind of NewView that
// does not follow.
func TestReplicaShowsABadNewView(t *testing.T) {
	w := newWorld(4)
	c0, c1, c2 := w.changeOf(0, 1, 1), w.changeOf(1, 1, 1), w.changeOf(2, 1, 1)
	later := w.changeOf(2, 2, 1)
	var refs []message.ChangeRef
	for _, f := range []*wire.Frame{c0, c2, w.changeOf(3, 1, 1)} {
		refs = append(refs, message.ChangeRef{Author: int(f.Author), Digest: f.Digest()})
	}
	for name, frames := range map[string][]*wire.Frame{
		"another digest":      {c0, c1, c2, w.newViewOf(wire.Digest{2}, c0, c1, c2)},
		"one of a later view": {c0, c1, later, w.newViewOf(wire.Digest{1}, c0, c1, later)},
		"not its own":         {c0, c2, w.changeOf(3, 1, 1), w.signed(message.KindNewView, 1, message.EncodeNewView(1, refs, nil))},
	} {
		r := w.replica(3, nil)
		var e Effects
		r.Step(Clock{1, 1}, &e)
		for _, f := range frames {
			if int(f.Author) != r.self {
				r.Step(Received{int(f.Author), w.msg(t, f)}, &e)
			} else {
				r.views.latest[r.self] = &change{ViewChange: message.ViewChangeOf(w.msg(t, f).Message), frame: f, author: r.self}
			}
		}
		if len(e.Accused) != 1 || e.Accused[0].Charge != message.ChargeNewView || message.NewOpener(w.cfg, auth.Ed25519{}).Verify(e.Accused[0]) != nil {
			t.Errorf("I6: %s: accused %v", name, e.Accused)
		}
	}
}

// a report does not fit into a frame.
func TestReportFitsAFrame(t *testing.T) {
	w := newWorld(7)
	r := w.replica(0, nil)
	var e Effects
	r.Step(Clock{Now: 1, Wall: 1}, &e)
	build := func(author int, view message.View, salt byte, own wire.Digest) *wire.Frame {
		var props []*wire.Frame
		for i := range int(w.cfg.Params.Log) {
			props = append(props, w.signed(message.KindPrePrepare, author, message.Encode(message.Vote{View: view, Seq: message.Seq(i + 1), Digest: wire.Digest{salt}})))
		}
		var refs []message.ChangeRef
		for i := 7 - w.cfg.Size().Quorum(); i < 7; i++ {
			ref := message.ChangeRef{Author: i, Digest: wire.Digest{salt, byte(i)}}
			if i == author && !own.IsZero() {
				ref.Digest = own
			}
			refs = append(refs, ref)
		}
		return w.signed(message.KindNewView, author, message.EncodeNewView(view, refs, props))
	}
	give := func(p int, f *wire.Frame) {
		m := w.msg(t, f)
		r.Step(Received{p, m}, &e)
	}
	for _, p := range []int{5, 6} { // two Byzantine replicas, f = 2
		v := r.view + 1
		for w.cfg.Primary(v) != p {
			v++
		}
		give(p, build(p, v, 1, wire.Digest{}))
		give(p, build(p, v, 2, wire.Digest{}))
		vc := w.signed(message.KindViewChange, p, message.Encode(&message.ViewChange{View: v + 3}))
		give(p, vc)
		r.views.wanted = nil
		give(p, build(p, v, 3, vc.Digest()))
	}
	size, book, probe := 0, message.NewBook(w.cfg), &message.Probe{Nonce: 1}
	for _, x := range e.Accused {
		size += message.EvidenceSize(x)
		book.Add(x)
		probe.Wanted = append(probe.Wanted, x.ID())
		t.Logf("culprit %d %v", x.Culprit, x.Charge)
	}
	t.Logf("evidence %d bytes, MaxFrame %d", size, wire.MaxFrame)
	defer func() {
		if x := recover(); x != nil {
			t.Fatalf("a probe crashes a correct replica: %v", x)
		}
	}()
	report := r.Report(1)
	book.Answer(probe, report)
	report.Frame(w.cfg, 0)
}

// A prepare beyond the quorum is not paid for, and yet convicts its author
// once it says something else.
func TestSparePrepareConvicts(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: 1}))
	v := message.Vote{Seq: 1, Digest: bf.Digest()}
	for _, in := range []Received{
		{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(v)))},
		{0, w.msg(t, bf)},
		{2, w.msg(t, w.signed(message.KindPrepare, 2, message.Encode(v)))},
	} {
		r.Step(in, &e)
	}
	spare := w.msg(t, w.signed(message.KindPrepare, 3, message.Encode(v)))
	if !r.Wants(0, spare.Message) {
		t.Fatal("relayed by another, so it proves nothing unchecked: it must be wanted")
	}
	if r.Wants(3, spare.Message) {
		t.Fatal("a prepare that agrees with the certificate is checked all the same")
	}
	v.Digest[0]++
	other := w.msg(t, w.signed(message.KindPrepare, 3, message.Encode(v)))
	if !r.Wants(2, other.Message) {
		t.Fatal("a prepare against the certificate is not wanted")
	}
	r.Step(Received{2, other}, &e)
	if len(e.Accused) != 1 || e.Accused[0].Culprit != 3 || message.NewOpener(w.cfg, auth.Ed25519{}).Verify(e.Accused[0]) != nil {
		t.Fatalf("I6: no evidence of two prepares by one author: %+v", e.Accused)
	}
}

// changeOf is a view-change of a replica, with one certificate.
func (w *world) changeOf(author int, view message.View, salt byte) *wire.Frame {
	c := &message.ViewChange{View: view, Prepared: []message.Prepared{w.prepared(message.Vote{View: view - 1, Seq: 1, Digest: wire.Digest{salt}})}}
	return w.signed(message.KindViewChange, author, message.Encode(c))
}

// newViewOf is a new-view of view 1 by its primary from view-changes of
// replicas 0 to 2, which propose the digest for slot 1.
func (w *world) newViewOf(digest wire.Digest, changes ...*wire.Frame) *wire.Frame {
	var refs []message.ChangeRef
	for i, f := range changes {
		refs = append(refs, message.ChangeRef{Author: i, Digest: f.Digest()})
	}
	p := w.signed(message.KindPrePrepare, 1, message.Encode(message.Vote{View: 1, Seq: 1, Digest: digest}))
	return w.signed(message.KindNewView, 1, message.EncodeNewView(1, refs, []*wire.Frame{p}))
}

// resigned is a frame with another signature.
func resigned(f *wire.Frame) *wire.Frame {
	return wire.EncodeSigned(f.Header, f.Body, func([]byte) []byte { return make([]byte, 64) })
}

func TestReplicaShowsTwoViewChangesForOneView(t *testing.T) {
	w := newWorld(4)
	r, first := w.replica(3, nil), w.changeOf(2, 1, 1)
	var e Effects
	for range 2 {
		r.Step(Received{2, w.msg(t, first)}, &e)
	}
	if len(e.Accused) > 0 {
		t.Fatalf("a repeated view-change is held against its author: %v", e.Accused)
	}
	r.Step(Received{2, w.msg(t, w.changeOf(2, 1, 2))}, &e)
	if len(e.Accused) != 1 {
		t.Fatalf("accused %v", e.Accused)
	}
	if err := message.NewOpener(w.cfg, auth.Ed25519{}).Verify(e.Accused[0]); err != nil || e.Accused[0].Culprit != 2 || e.Accused[0].Charge != message.ChargeEquivocation {
		t.Errorf("the evidence is %+v: %v", e.Accused[0], err)
	}
	if kept := r.views.latest[2].frame.Digest() == first.Digest(); !kept || r.view != 0 {
		t.Errorf("the replica is in view %d, and has kept the first view-change: %t", r.view, kept)
	}
}

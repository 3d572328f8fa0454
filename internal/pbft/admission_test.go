package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// Who fetches without end is sent so much and no more, and is served again after
// a pause; another is served all the while [I7].
func TestFetchesAreRated(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	q := w.request(1, message.MaxOperation)
	r.Step(Clock{1, 1}, &e)
	r.Step(Received{FromClient, w.msg(t, q.Frame())}, &e)
	fetch := func(from int) (size int) {
		e.Reset()
		r.Step(Received{from, w.msg(t, w.plain(message.KindFetch, from, message.Encode(&message.Fetch{Digests: []wire.Digest{q.Frame().Digest()}})))}, &e)
		for _, s := range e.Eager {
			size += len(s.Frame.Raw())
		}
		return size
	}
	sent := 0
	for range 1000 {
		sent += fetch(2)
	}
	if sent < repairBurst || sent > repairBurst+len(q.Frame().Raw()) {
		t.Fatalf("%d bytes were sent at once, allowed are %d", sent, repairBurst)
	}
	if fetch(3) == 0 {
		t.Fatal("one replica's fetches cost another its own")
	}
	r.Step(Clock{20, 1}, &e)
	if fetch(2) == 0 {
		t.Fatal("not served after a pause")
	}
}

// Certificates of one replica's view-changes are checked at a rate; that of
// another is taken at once.
func TestViewChangesAreRated(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	wanted := 0
	for now := range message.Ticks(100) {
		r.Step(Clock{now + 1, 1}, &e)
		for i := range 50 {
			m := w.msg(t, w.signed(message.KindViewChange, 3, message.Encode(&message.ViewChange{View: message.View(50*now) + message.View(i) + 1})))
			if r.Wants(3, m.Message) {
				wanted++
				r.Step(Received{3, m}, &e)
			}
		}
	}
	if most := (verifyBurst + 100*verifyRate) / tokensPerMessage; wanted > most+1 || wanted < most-1 {
		t.Fatalf("%d of 5000 view-changes were checked, not about %d", wanted, most)
	}
	if m := w.msg(t, w.signed(message.KindViewChange, 2, message.Encode(&message.ViewChange{View: 1}))); !r.Wants(2, m.Message) {
		t.Fatal("another's view-change is not wanted")
	}
}

// A NewView may carry hundreds of signatures: one replica has others check few of them,
// however many it signs, and also if the last of each is false [I9].
func TestNewViewsAreRated(t *testing.T) {
	testenv.FullTier(t)
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	checked := 0
	for now := range message.Ticks(100) { // a second
		r.Step(Clock{now + 1, 1}, &e)
		v := &message.NewView{View: 4000 - 4*message.View(now), Changes: []message.ChangeRef{{Author: 0, Digest: [32]byte{1}}, {Author: 1, Digest: [32]byte{2}}, {Author: 2, Digest: [32]byte{3}}}}
		var list []*wire.Frame
		for seq := range message.Seq(256) {
			list = append(list, w.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{View: v.View, Seq: seq + 1})))
		}
		for range 10 {
			m, err := message.Decode(w.cfg, w.signed(message.KindNewView, 0, message.EncodeNewView(v.View, v.Changes, list)))
			if err != nil {
				t.Fatal(err)
			}
			if r.Wants(0, m) {
				checked += len(list) // and found false: the replica hears no more of it
			}
		}
	}
	if checked == 0 || checked > 512 {
		t.Fatalf("%d signatures were checked in a second", checked)
	}
	if m := w.msg(t, w.signed(message.KindNewView, 2, message.EncodeNewView(2, []message.ChangeRef{{Author: 0, Digest: [32]byte{1}}, {Author: 1, Digest: [32]byte{2}}, {Author: 2, Digest: [32]byte{3}}}, nil))); !r.Wants(2, m.Message) {
		t.Fatal("another's new-view is not wanted")
	}
}

// Each stage of the admission path gives its verdict, and only a frame that passes
// the cheaper checks costs a signature.
func TestAdmissionVerdicts(t *testing.T) {
	w := newWorld(4)
	w.cfg.Params.ClientCount = 1
	r, o := w.replica(1, nil), message.NewOpener(w.cfg, auth.Ed25519{})
	admit := func(from int, f *wire.Frame) Verdict {
		m, verdict, _ := r.AdmitFrame(from, f)
		if verdict != VerdictAccept {
			return verdict
		}
		v, verdict := r.AdmitMessage(from, m, o, func(q *message.Request) bool { return q.Number == 9 })
		if verdict != VerdictAccept {
			return verdict
		}
		var e Effects
		r.Step(Received{from, v}, &e)
		return e.Verdict
	}
	prepare := w.signed(message.KindPrepare, 2, message.Encode(message.Vote{Seq: 1, Digest: wire.Digest{1}}))
	forged := wire.EncodeSigned(prepare.Header, prepare.Body, w.client.Sign)
	status := w.plain(message.KindStatus, 2, message.Encode(&message.Status{Ask: true}))
	junk := w.signed(message.KindViewChange, 3, make([]byte, decodeBurst/2))
	for _, c := range []struct {
		name       string
		from       int
		frame      *wire.Frame
		times      int
		want       Verdict
		signatures int
	}{
		{"forged vote", 2, forged, 1, VerdictInvalid, 1},
		{"vote from a client", FromClient, prepare, 1, VerdictInvalid, 0},
		{"vote", 2, prepare, 1, VerdictAccept, 1},
		{"the same vote", 2, prepare, 1, VerdictDuplicate, 0},
		{"answered request", FromClient, w.request(9, 1).Frame(), 1, VerdictDuplicate, 0},
		{"request", FromClient, w.request(1, 1).Frame(), 1, VerdictAccept, 1},
		{"the same request", FromClient, w.request(1, 1).Frame(), 1, VerdictDuplicate, 0},
		{"request over the quota", FromClient, w.request(2, 1).Frame(), 1, VerdictThrottled, 0},
		{"statuses", 2, status, statusesPerTick, VerdictAccept, 0},
		{"one more status", 2, status, 1, VerdictThrottled, 0},
		{"fetch of unknown content", 2, w.plain(message.KindFetch, 2, message.Encode(&message.Fetch{Digests: []wire.Digest{{9}}})), 1, VerdictDuplicate, 0},
		{"long junk", 3, junk, 2, VerdictInvalid, 0},
		{"more long junk", 3, junk, 1, VerdictThrottled, 0},
		{"long junk on another link", 2, junk, 1, VerdictInvalid, 0},
	} {
		for range c.times {
			before := o.Checked()
			if got := admit(c.from, c.frame); got != c.want || o.Checked()-before != c.signatures {
				t.Errorf("%s: verdict %d after %d signatures, want %d after %d", c.name, got, o.Checked()-before, c.want, c.signatures)
			}
		}
	}
}

// Who asks where a view change stands, and again, is sent its long messages at
// the rate of all repair [I7].
func TestAskingCostsAtARate(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	for seq := message.Seq(1); seq <= r.p.Log; seq++ {
		cert := w.prepared(message.Vote{Seq: seq})
		r.log.slot(seq).cert = &cert
	}
	r.eff = &e
	r.leave(2, message.ReasonJoin)
	mine := r.views.own.frame
	theirs := w.msg(t, w.signed(message.KindViewChange, 3, message.Encode(&message.ViewChange{View: 2, Prepared: r.views.own.Prepared})))
	r.Step(Received{3, theirs}, &e)
	sent := 0
	const ticks = 50
	for now := range message.Ticks(ticks) {
		r.Step(Clock{now + 2, 1}, &e)
		for range 100 {
			e.Reset()
			r.Step(Received{3, w.msg(t, w.plain(message.KindStatus, 3, message.Encode(&message.Status{Ask: true, Counter: 1})))}, &e)
			for _, s := range append(e.Eager, e.Sends...) {
				sent += len(s.Frame.Raw())
			}
		}
	}
	if most := repairBurst + ticks*(repairRate+10_000) + len(mine.Raw()); sent > most || sent < repairBurst/2 {
		t.Fatalf("%d MiB were sent to one replica in half a second, allowed are %d", sent>>20, most>>20)
	}
}

package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// What a client sends in vain costs no signature check, and the driver is told.
func TestWorthlessFrames(t *testing.T) {
	l := newLone(t)
	l.limits.Window = 1000
	l.cfg.Params.PendingCount = 2 * l.cfg.Params.ClientCount // so that the pool has no place to lend
	l.open(false)
	l.done(l.request(1, 1, 0, "a"), "a")
	give := func(f *wire.Frame) bool {
		return l.host.Receive(Source{Replica: pbft.FromClient, Client: l.client.Public()}, f)
	}
	forged := func(number uint64) *wire.Frame {
		f := l.request(1, number, 0, "b")
		return wire.EncodeSigned(f.Header, f.Body, func([]byte) []byte { return make([]byte, len(f.Signature)) })
	}
	l.replies = nil
	if give(l.request(1, 1, 0, "a")) || len(l.replies) != 1 || l.replies[0].Status != message.Done {
		t.Fatalf("an answered request again: %v", l.replies)
	}
	if give(forged(2)) {
		t.Fatal("a false signature was worth it")
	}
	for number := range uint64(l.cfg.Params.ClientCount) {
		if !give(l.request(1, number+2, 0, "b")) {
			t.Fatalf("request %d was worth nothing", number+2)
		}
	}
	if give(l.request(1, 2, 0, "b")) {
		t.Fatal("a pending request was worth it again")
	}
	l.replies = nil
	if give(forged(100)) || len(l.replies) != 1 || l.replies[0].Status != message.Busy {
		t.Fatalf("one too many, whose signature need not be looked at: %v", l.replies)
	}
}

// Questions of a replica are worth their cost until they are too many, or ask for
// what is not there.
func TestWorthlessQuestions(t *testing.T) {
	m := newMember(t)
	give := func(f *wire.Frame) bool { return m.host.Receive(Source{Replica: 2}, f) }
	good := 0
	for i := range uint64(40_000) {
		if give((&message.StateFetch{ID: i, Seq: 1, Part: message.StateHead}).Frame(m.cfg, 2)) {
			good++
		}
	}
	if good == 0 || good > 20_000 {
		t.Errorf("%d of 40000 fetches of a state were worth it", good)
	}
	var w wire.Writer
	w.U16(1)
	w.Raw(make([]byte, 32))
	if give(wire.Encode(m.header(message.KindFetch, 2), w.B)) {
		t.Error("a fetch of nothing was worth it")
	}
	if !give(m.signed(message.KindPrepare, 2, vote(5, wire.Digest{1}))) {
		t.Error("a vote was not")
	}
}

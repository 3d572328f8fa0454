package session

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// TestNoSpace: what f+1 replicas have no room for is withdrawn by an empty
// request of its number. Whichever executes decides the outcome.
func TestNoSpace(t *testing.T) {
	signer := auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, 32)))
	cfg := &message.Config{Cluster: wire.Digest{1}, Members: make([]auth.PublicKey, 4), Params: message.Defaults()}
	var w wire.Writer
	message.EncodeResults(&w, []byte("result"))
	for name, c := range map[string]struct {
		result []byte
		want   Outcome
		status message.ReplyStatus
	}{"withdrawn": {nil, OutcomeNotDone, message.NoSpace}, "executed": {w.B, OutcomeDone, message.Done}} {
		var out ClientEffects
		client := NewClient(cfg, ClientDefaults(), signer, []byte("space"), message.SessionID{1})
		answer := func(from int, status message.ReplyStatus, result []byte) {
			client.Receive(from, &message.Reply{Session: client.session, Number: 1, Status: status, Seq: 5, Full: true, Result: result, Digest: message.ResultDigest(result)}, &out)
		}
		client.Submit(1, []byte("op"), 1000)
		client.Flush(&out)
		answer(0, message.NoSpace, nil)
		if len(out.Sends) != 1 {
			t.Fatal("one replica alone makes a client give up")
		}
		answer(1, message.NoSpace, nil)
		if len(out.Sends) != 2 {
			t.Fatal("nothing was withdrawn")
		}
		m, err := message.Decode(cfg, out.Sends[1].Frame)
		if err != nil {
			t.Fatal(err)
		}
		if q, ok := m.Request(); !ok || q.Number != 1 || q.Count != 0 {
			t.Fatalf("sent %+v", q)
		}
		answer(2, message.Reused, nil) // which says nothing: one of two
		answer(3, message.Reused, nil)
		client.Clock(50, &out)
		if m, _ := message.Decode(cfg, out.Sends[2].Frame); m == nil || !bytes.Equal(m.Frame.Raw(), out.Sends[0].Frame.Raw()) {
			t.Fatal("the request itself is not asked for")
		}
		answer(2, message.Done, c.result)
		answer(3, message.Done, c.result)
		if len(out.Done) != 1 || out.Done[0].Outcome != c.want || out.Done[0].Status != c.status {
			t.Fatalf("%s: %+v", name, out.Done)
		}
	}
}

// TestResultThatIsForgotten: the replica that is to send a result is silent, and by the time
// that the others are asked for it they keep it no longer. The client does not ask on until
// its deadline.
func TestResultThatIsForgotten(t *testing.T) {
	signer := auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, 32)))
	cfg := &message.Config{Cluster: wire.Digest{1}, Members: make([]auth.PublicKey, 4), Params: message.Defaults()}
	var out ClientEffects
	c := NewClient(cfg, ClientDefaults(), signer, []byte("space"), message.SessionID{1})
	c.Submit(1, []byte("op"), 1<<40)
	c.Flush(&out)
	tell := func(status message.ReplyStatus) {
		for from := range 4 {
			if from != Designated(c.session, 1, 4) {
				c.Receive(from, &message.Reply{Session: c.session, Number: 1, Status: status, Seq: 5, Digest: wire.Digest{3}}, &out)
			}
		}
	}
	tell(message.Done)
	if len(out.Done) > 0 {
		t.Fatal("done without a result")
	}
	tell(message.TooOld)
	if len(out.Done) != 1 || out.Done[0].Outcome != OutcomeUnknown || out.Done[0].Status != message.TooOld {
		t.Errorf("it ends with %+v", out.Done)
	}
}

// TestLeftOutIsSentAgain: of three operations one was left out by the replicas. It is asked for
// again by itself, and the others are done.
func TestLeftOutIsSentAgain(t *testing.T) {
	signer := auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, 32)))
	cfg := &message.Config{Cluster: wire.Digest{1}, Members: make([]auth.PublicKey, 4), Params: message.Defaults()}
	var out ClientEffects
	c := NewClient(cfg, ClientDefaults(), signer, []byte("space"), message.SessionID{1})
	for token := range uint64(3) {
		c.Submit(token+1, []byte{byte(token)}, 1<<40)
	}
	c.Flush(&out)
	answer := func(number uint64, encode func(w *wire.Writer)) {
		var w wire.Writer
		encode(&w)
		out.Reset()
		for from := range 4 {
			c.Receive(from, &message.Reply{Session: c.session, Number: number, Status: message.Done, Seq: message.Seq(number), Digest: message.ResultDigest(w.B), Full: true, Result: w.B}, &out)
		}
		c.Flush(&out)
	}
	answer(1, func(w *wire.Writer) {
		message.EncodeResults(w, []byte("a"))
		message.EncodeLeftOut(w)
		message.EncodeResults(w, nil)
	})
	if len(out.Done) != 2 || out.Done[0].Token != 1 || out.Done[1].Token != 3 || len(c.flight) != 1 || len(c.flight[0].ops) != 1 {
		t.Fatalf("%+v, %d requests under way", out.Done, len(c.flight))
	}
	answer(2, func(w *wire.Writer) { message.EncodeResults(w, []byte("b")) })
	if len(out.Done) != 1 || out.Done[0].Token != 2 || string(out.Done[0].Result) != "b" {
		t.Errorf("%+v", out.Done)
	}
}

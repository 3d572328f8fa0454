package session

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// world is a group of n replicas and a client with a known key.
type world struct {
	cfg    *message.Config
	client auth.Signer
}

func newWorld(n int) *world {
	return &world{
		cfg:    &message.Config{Cluster: wire.Digest{7}, Group: 1, Epoch: 1, Params: message.Defaults(), Members: make([]auth.PublicKey, n)},
		client: auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, 32))),
	}
}

// Many operations at once are several requests, and who is slow to answer is not
// asked again so soon.
func TestClientSpreads(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	var out ClientEffects
	const all = 4000
	for token := range uint64(all) {
		c.Submit(token+1, []byte("op"), 10_000)
	}
	c.Flush(&out)
	if len(out.Sends) != c.p.InFlight || len(c.queue) != 0 {
		t.Fatalf("%d requests for %d operations, and %d wait", len(out.Sends), all, len(c.queue))
	}
	const late = 50
	answer := func(number uint64) {
		for from := range 2 {
			c.Receive(from, &message.Reply{Session: c.session, Number: number, Status: message.TooOld}, &out)
		}
	}
	for c.now < late {
		c.Clock(c.now+1, &out)
	}
	answer(1)
	out.Reset()
	c.Submit(all+1, []byte("op"), 10_000)
	c.Flush(&out)
	if f := c.flight[len(c.flight)-1]; len(out.Sends) != 1 || f.retryAt < late+2*late {
		t.Fatalf("sent %d, and again at tick %d", len(out.Sends), f.retryAt)
	}
}

// Callers that are answered together, and go on at once, share the next request with those
// that waited.
func TestCallersStayTogether(t *testing.T) {
	c := NewClient(newWorld(4).cfg, ClientDefaults(), newWorld(4).client, []byte("k"), message.SessionID{1})
	var out ClientEffects
	call := func() { c.Submit(1, []byte("op"), 10_000) }
	call()
	c.Flush(&out)
	call()
	out.Reset()
	for from := range 2 {
		c.Receive(from, &message.Reply{Session: c.session, Number: 1, Status: message.TooOld}, &out)
	}
	if len(out.Done) != 1 || len(out.Sends) != 0 {
		t.Fatalf("%d answered, and %d requests sent before they can go on", len(out.Done), len(out.Sends))
	}
	call()
	if c.Flush(&out); len(out.Sends) != 1 || len(c.flight[0].ops) != 2 {
		t.Fatalf("%d requests", len(out.Sends))
	}
}

// A client waits once for the result of a replica that is gone, and then asks others
// for a while.
func TestClientPassesOverTheGone(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	const gone = 2
	var results wire.Writer
	message.EncodeResults(&results, []byte("result"))
	waited := 0
	for token := range uint64(200) {
		var out ClientEffects
		c.Submit(token+1, []byte("op"), 10_000)
		c.Flush(&out)
		for again := false; len(out.Done) == 0; again = true {
			if c.now > 5000 {
				t.Fatalf("operation %d has no end", token)
			}
			number := c.flight[0].request.Number
			for from := range 4 {
				p := &message.Reply{Session: c.session, Number: number, Status: message.Done, Seq: message.Seq(number), Digest: message.ResultDigest(results.B)}
				if p.Full = again || from == Designated(c.session, number, 4); p.Full {
					p.Result = results.B
				}
				if from != gone {
					c.Receive(from, p, &out)
				}
			}
			if out.Sends = nil; len(out.Done) == 0 {
				waited++
			}
			for len(out.Done)+len(out.Sends) == 0 {
				c.Clock(c.now+1, &out)
			}
		}
		if len(c.over) != 0 || out.Done[0].Outcome != OutcomeDone {
			t.Fatalf("operation %d: %+v, %d numbers are not acknowledged", token, out.Done, len(c.over))
		}
	}
	if waited != 1 {
		t.Fatalf("%d of 200 operations waited for a replica that is gone", waited)
	}
}

// Done that is followed by Expired of the same replica.
func TestDoneIsNotTakenBack(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	var e ClientEffects
	c.Submit(1, []byte("put"), 500)
	c.Flush(&e)
	done := &message.Reply{Session: message.SessionID{1}, Number: 1, Seq: 7, Status: message.Done, Digest: message.ResultDigest([]byte("r"))}
	over := &message.Reply{Session: message.SessionID{1}, Number: 1, Status: message.Expired}
	for _, id := range []int{2, 3} { // both executed it, then got the client's own frame late, after the session was evicted
		c.Receive(id, done, &e)
		c.Receive(id, over, &e)
	}
	for _, d := range e.Done {
		if d.Outcome == OutcomeNotDone {
			t.Fatalf("two correct replicas said Done at slot 7; the outcome is 'definitely not done' (%v), and package client sends it again", d.Status)
		}
	}
}

func TestReplyWhoseResultBeliesItsDigestIsNoVote(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	var out ClientEffects
	c.Submit(1, []byte("put"), 500)
	c.Flush(&out)
	var right, wrong wire.Writer
	message.EncodeResults(&right, []byte("right"))
	message.EncodeResults(&wrong, []byte("wrong"))
	reply := func(from int, result []byte) {
		c.Receive(from, &message.Reply{Session: c.session, Number: 1, Seq: 7, Status: message.Done, Digest: message.ResultDigest(right.B), Full: true, Result: result}, &out)
	}
	reply(0, wrong.B)
	reply(1, right.B)
	if len(out.Done) > 0 || len(out.Accused) != 1 || out.Accused[0] != (Accusation{0, message.ReasonReply}) {
		t.Fatalf("after a false and a true reply: done %+v, accused %+v", out.Done, out.Accused)
	}
	reply(2, right.B)
	if len(out.Done) != 1 || string(out.Done[0].Result) != "right" || len(out.Accused) != 1 {
		t.Errorf("after two true replies: done %+v, accused %+v", out.Done, out.Accused)
	}
}

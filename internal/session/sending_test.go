package session

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// driven is a client whose test plays the replicas.
type driven struct {
	*Client
	out ClientEffects
}

func newDriven() *driven {
	w := newWorld(4)
	return &driven{Client: NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})}
}

// wait lets time pass, and returns the addressees of what was sent since the last call.
func (c *driven) wait(ticks message.Ticks) (to []int) {
	for end := c.now + ticks; ; c.Clock(c.now+1, &c.out) {
		if c.Flush(&c.out); c.now == end {
			break
		}
	}
	for _, s := range c.out.Sends {
		to = append(to, s.To)
	}
	c.out.Sends = nil
	return to
}

// answer has two replicas execute a request in flight.
func (c *driven) answer(f *flight) {
	var results wire.Writer
	for range f.ops {
		message.EncodeResults(&results, []byte("result"))
	}
	for from := range 2 {
		c.Receive(from, &message.Reply{Session: c.session, Number: f.request.Number, Seq: 1, Digest: message.ResultDigest(results.B), Full: true, Result: results.B}, &c.out)
	}
}

func TestLargeRequestIsRepeatedOnlyToWhoLacksIt(t *testing.T) {
	c := newDriven()
	expect := func(when string, got []int, want ...int) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Fatalf("%s it went to %v, want %v", when, got, want)
		}
	}
	c.Submit(1, make([]byte, 1<<20), 10_000)
	expect("in 3 s without an answer", c.wait(300), message.ToAll)
	c.Receive(2, &message.Reply{Session: c.session, Number: 1, Status: message.Busy}, &c.out)
	expect("after a refusal", c.wait(50), 2)
	c.Reconnected(1)
	expect("after a lost connection", c.wait(50), 1)
	expect("at last", c.wait(200), message.ToAll)
	c.Resend()
	expect("on a new route", c.wait(1), message.ToAll)
}

func TestExcessWaitsUnsentAndFailsDefinitely(t *testing.T) {
	c := newDriven()
	const all, deadline = 100, 500
	for token := range uint64(all) {
		c.Submit(token+1, make([]byte, 100<<10), deadline)
	}
	if sent := len(c.wait(0)); sent != 1 {
		t.Fatalf("overload: %d requests of 100 KiB were sent at once", sent)
	}
	c.wait(deadline)
	unknown := 0
	for _, d := range c.out.Done {
		if d.Outcome == OutcomeUnknown {
			unknown++
		}
	}
	if len(c.out.Done) != all || unknown != 1 {
		t.Errorf("%d calls have ended, %d with an unknown outcome", len(c.out.Done), unknown)
	}
}

func TestOperationAboutToTimeOutYieldsToOneInTime(t *testing.T) {
	c := newDriven()
	for token, deadline := range []message.Ticks{1000, 200, 1000} {
		c.Submit(uint64(token+1), make([]byte, 1<<20), deadline)
	}
	c.wait(150)
	c.answer(c.flight[0])
	if c.wait(0); len(c.flight) != 1 || c.flight[0].ops[0].token != 3 {
		t.Errorf("%d requests are in flight, the first with call %d", len(c.flight), c.flight[0].ops[0].token)
	}
}

func TestSmallOperationPassesLargeOnes(t *testing.T) {
	c := newDriven()
	for token := range uint64(3) {
		c.Submit(token+1, make([]byte, 1<<20), 10_000)
	}
	c.Submit(4, []byte("small"), 10_000)
	c.wait(0)
	c.Submit(5, []byte("small"), 10_000)
	if c.wait(150); len(c.flight) != 2 || c.flight[1].ops[0].token != 4 {
		t.Fatalf("%d requests are in flight", len(c.flight))
	}
	c.answer(c.flight[0])
	c.answer(c.flight[0])
	if c.wait(0); len(c.flight) != 2 || c.flight[0].ops[0].token != 2 || c.flight[1].ops[0].token != 5 {
		t.Errorf("%d requests are in flight, the first with call %d", len(c.flight), c.flight[0].ops[0].token)
	}
}

// A quorum has sent the digest of a result, and its bytes keep coming from the replica that owes them.
func TestArrivingResultIsAwaitedForHalfTheTimeout(t *testing.T) {
	c := newDriven()
	const deadline = 1000
	c.Ask(Read{Token: 1, Op: []byte("get"), Deadline: deadline})
	c.wait(0)
	d := c.reads[0]
	source := d.source
	for from := range 4 {
		if from != source {
			c.ReceiveRead(from, &message.ReadAnswer{Nonce: d.nonce, Items: []message.ReadItem{{Digest: wire.Digest{1}}}}, &c.out)
		}
	}
	for c.Arriving(source, 2); len(c.wait(1)) == 0; {
		c.Arriving(source, c.now)
	}
	if c.now != deadline/2 {
		t.Errorf("the others were asked after %d ticks", c.now)
	}
	for range 4 {
		if c.asked++; c.chooseSource(c.everyone()) == source {
			t.Error("the replica that trickled is asked again")
		}
	}
}

// The first copy may have executed before the connection was lost.
func TestRefusalOfARepeatedLargeRequestIsNotDefinite(t *testing.T) {
	for repeated, want := range map[bool]Outcome{false: OutcomeNotDone, true: OutcomeUnknown} {
		c := newDriven()
		c.Submit(1, make([]byte, 1<<20), 10_000)
		c.wait(0)
		if repeated {
			c.Reconnected(0)
			c.Reconnected(1)
		}
		c.wait(50)
		for from := range 2 {
			c.Receive(from, &message.Reply{Session: c.session, Number: 1, Status: message.Expired}, &c.out)
		}
		if len(c.out.Done) != 1 || c.out.Done[0].Outcome != want {
			t.Errorf("repeated %t: it ends with %+v", repeated, c.out.Done)
		}
	}
}

func TestBulkRequestsStayLargeWhenAnswersAreLate(t *testing.T) {
	c := newDriven()
	c.Bulk()
	for round := range 5 {
		for i := range 3 * message.MaxOperations {
			c.Submit(uint64(round<<16+i+1), make([]byte, 120), 100_000)
		}
		if c.wait(message.Ticks(1 + 100*round)); len(c.flight) != 3 || c.Queued() != 0 {
			t.Fatalf("round %d: %d requests are in flight, and %d operations wait", round, len(c.flight), c.Queued())
		}
		for len(c.flight) > 0 {
			c.answer(c.flight[0])
		}
	}
}

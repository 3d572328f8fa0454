package session

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// execute answers the requests in flight for some ticks, and returns when each operation was tried.
// Operations that begin with L are locked. Those with C use up their request's budget.
func (c *driven) execute(ticks int) map[string][]message.Ticks {
	tried := map[string][]message.Ticks{}
	for range ticks {
		c.wait(0)
		for _, f := range slices.Clone(c.flight) {
			var results wire.Writer
			spent := false
			for _, o := range f.ops {
				if spent || o.op[0] == 'L' {
					message.EncodeLeftOut(&results)
				} else {
					message.EncodeResults(&results, []byte("result"))
				}
				if !spent {
					tried[string(o.op)] = append(tried[string(o.op)], c.now)
				}
				spent = spent || slices.Contains(o.op, 'C')
			}
			for from := range 2 {
				c.Receive(from, &message.Reply{Session: c.session, Number: f.request.Number, Seq: 1, Digest: message.ResultDigest(results.B), Full: true, Result: results.B}, &c.out)
			}
		}
		c.Clock(c.now+1, &c.out)
	}
	return tried
}

func TestLockedOperationBacksOffAndFailsDefinitely(t *testing.T) {
	c := newDriven()
	c.Submit(1, []byte("L"), 115)
	if got, want := c.execute(70)["L"], []message.Ticks{0, 1, 2, 4, 8, 16, 32, 57}; !slices.Equal(got, want) || !c.out.Wake {
		t.Fatalf("it is tried at ticks %v, want %v; wake: %t", got, want, c.out.Wake)
	}
	c.Submit(2, []byte("other"), 1000)
	if got := c.execute(1); len(got) != 1 || len(got["other"]) != 1 {
		t.Fatalf("another operation is submitted, and %v are tried", got)
	}
	c.out.Reset()
	if got := c.execute(50)["L"]; !slices.Equal(got, []message.Ticks{82}) {
		t.Errorf("it is tried at ticks %v, want no attempt just before the deadline", got)
	}
	if done := c.out.Done; len(done) != 1 || done[0].Outcome != OutcomeNotDone || !done[0].Blocked {
		t.Errorf("it ends with %+v", done)
	}
}

func TestReadThatYieldsEndsInsteadOfBackingOff(t *testing.T) {
	for _, yields := range []bool{false, true} {
		c := newDriven()
		c.Ask(Read{Token: 1, Op: []byte("L"), Deadline: 1000, Yields: yields})
		c.unread[0].state = readToOrder
		tried := c.execute(10)["L"]
		done := c.out.Done
		yielded := len(done) == 1 && done[0].Outcome == OutcomeNotDone && done[0].Blocked
		if yielded != yields || (len(tried) == 1+promptResubmits) != yields {
			t.Errorf("with Yields %t, it is tried at ticks %v, and ends with %+v", yields, tried, done)
		}
	}
}

func TestCostlyOperationsDoNotBackOff(t *testing.T) {
	c := newDriven()
	for token := range uint64(20) {
		c.Submit(token+1, []byte("C"), 1000)
	}
	if c.execute(20); len(c.out.Done) != 20 {
		t.Errorf("%d of 20 are done after 20 rounds", len(c.out.Done))
	}
}

func TestCostlyLockedOperationDoesNotStarveOthers(t *testing.T) {
	c := newDriven()
	c.Submit(1, []byte("LC"), 1000)
	c.Submit(2, []byte("other"), 1000)
	if c.execute(2); len(c.out.Done) != 1 || c.out.Done[0].Token != 2 {
		t.Errorf("done after two rounds: %+v", c.out.Done)
	}
}

func TestPausedOperationsCanBeTakenBack(t *testing.T) {
	c := newDriven()
	c.Submit(1, []byte("L"), 1000)
	c.Submit(2, []byte("L"), 1000)
	c.execute(40)
	c.Cancel(func(token uint64) bool { return token == 1 })
	var unsent []uint64
	c.Unsent(func(token uint64, _ []byte, _ message.Ticks) { unsent = append(unsent, token) })
	if tried := c.execute(50); !slices.Equal(unsent, []uint64{2}) || len(tried) > 0 {
		t.Errorf("%v are handed out, and then %v are tried", unsent, tried)
	}
}

func TestBlockedOperationKeepsItsDeadline(t *testing.T) {
	c := newDriven()
	c.Submit(1, []byte("L"), 100)
	for range 101 {
		c.execute(1)
		c.Postpone(func(uint64) message.Ticks { return max(c.now+90, 100) })
	}
	if done := c.out.Done; len(done) != 1 || !done[0].Blocked {
		t.Errorf("after its deadline, it has ended with %+v", done)
	}
}

func TestBlockedOperationInFlightHasAnUnknownOutcome(t *testing.T) {
	c := newDriven()
	c.Submit(1, []byte("L"), 100)
	c.execute(5)
	c.wait(100)
	if done := c.out.Done; len(done) != 1 || done[0].Outcome != OutcomeUnknown {
		t.Errorf("its last request gets no reply, and it ends with %+v", done)
	}
}

func TestReadWhoseResultWasEvictedIsOrderedAgain(t *testing.T) {
	for evictions, want := range map[int]Outcome{maxEvictions: OutcomeDone, maxEvictions + 1: OutcomeUnknown} {
		c := newDriven()
		c.Ask(Read{Token: 1, Op: []byte("read"), Deadline: 1000})
		c.unread[0].state = readToOrder
		for range evictions {
			if c.wait(0); len(c.flight) != 1 {
				t.Fatalf("%d requests are in flight, want 1", len(c.flight))
			}
			reply := &message.Reply{Session: c.session, Number: c.flight[0].request.Number, Status: message.TooOld}
			c.Receive(0, reply, &c.out)
			c.Receive(1, reply, &c.out)
		}
		c.execute(1)
		if done := c.out.Done; len(done) != 1 || done[0].Outcome != want {
			t.Errorf("after %d evictions, the read ends with %+v", evictions, done)
		}
	}
}

func TestLockedOperationIsResubmittedPromptlyEvenNearItsDeadline(t *testing.T) {
	c := newDriven()
	c.Submit(1, []byte("L"), 8)
	if got := c.execute(8)["L"]; len(got) != 1+promptResubmits {
		t.Errorf("it is tried at ticks %v", got)
	}
}

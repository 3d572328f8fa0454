package conn

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
)

// testLoop is a loop without links: its sends are lost, replies are given.
func testLoop(t *testing.T) *loop {
	t.Helper()
	r, err := newRouter(testOptions(t, testGenesis(4)))
	if err != nil {
		t.Fatal(err)
	}
	r.pool.closed = true
	return newLoop(r.first)
}

// send puts a call into the core and returns the request that leaves.
func (l *loop) send(t *testing.T, k *Call) *message.Request {
	t.Helper()
	l.token++
	l.calls[l.token] = k
	l.core.Submit(l.token, k.Op, k.deadline)
	l.flush(l.core)
	if len(l.eff.Sends) != 1 {
		t.Fatalf("%d sends", len(l.eff.Sends))
	}
	m, err := message.Decode(l.s.Members().Config, l.eff.Sends[0].Frame)
	if err != nil {
		t.Fatal(err)
	}
	q, _ := m.Request()
	return q
}

// answer gives the same reply from f+1 replicas.
func (l *loop) answer(q *message.Request, status message.ReplyStatus) {
	var replies []reply
	for from := range 2 {
		replies = append(replies, reply{from, &message.Reply{Session: q.Session, Number: q.Number, Status: status}})
	}
	l.step(l.core, 0, replies)
	l.flush(l.core)
}

// TestExpiredSession: an operation of an expired session, which is definitely
// not done, goes out once more in a new session, and only once.
func TestExpiredSession(t *testing.T) {
	l := testLoop(t)
	k := &Call{Op: []byte("op"), deadline: 1000, done: make(chan Outcome, 1)}
	first := l.send(t, k)
	l.answer(first, message.Expired)
	if !l.eff.Ended || len(l.held) != 1 || l.held[0] != k {
		t.Fatalf("ended %v, held %v", l.eff.Ended, l.held)
	}
	l.renew()
	l.held = nil
	second := l.send(t, k)
	if second.Session == first.Session {
		t.Fatal("the session is the same")
	}
	l.answer(second, message.Expired)
	select {
	case out := <-k.done:
		var e *Error
		if !errors.As(out.Err, &e) || e.Outcome != session.OutcomeNotDone || e.Next == "" {
			t.Errorf("%v", out.Err)
		}
	default:
		t.Error("the call has not ended")
	}
}

// TestRenewKeepsUnsent: what was not sent when a session ends goes out in the
// next one.
func TestRenewKeepsUnsent(t *testing.T) {
	l := testLoop(t)
	k := &Call{Op: []byte("op"), deadline: 1000, done: make(chan Outcome, 1)}
	l.token++
	l.calls[l.token] = k
	l.core.Submit(l.token, k.Op, k.deadline)
	l.renew()
	if len(l.held) != 1 || l.held[0] != k || len(l.calls) != 0 {
		t.Errorf("held %v, calls %v", l.held, l.calls)
	}
}

func TestOutcomes(t *testing.T) {
	for status, want := range map[message.ReplyStatus]session.Outcome{
		message.Denied: session.OutcomeNotDone, message.TooOld: session.OutcomeUnknown, message.Reused: session.OutcomeUnknown,
	} {
		l := testLoop(t)
		k := &Call{Op: []byte("op"), deadline: 1000, done: make(chan Outcome, 1)}
		l.answer(l.send(t, k), status)
		var e *Error
		if out := <-k.done; !errors.As(out.Err, &e) || e.Outcome != want || e.Cause == "" || e.Next == "" {
			t.Errorf("status %d: %v", status, out.Err)
		} else if (e.Outcome == session.OutcomeUnknown) != strings.Contains(e.Next, "may still take effect") {
			t.Errorf("status %d: wrong advice: %v", status, e)
		}
	}
}

// TestReadAcrossSessions: a read that is under way when its session ends is
// asked again in the next one, and its answer is what q replicas say alike.
func TestReadAcrossSessions(t *testing.T) {
	l := testLoop(t)
	k := &Call{Op: []byte("op"), Read: true, deadline: 1000, done: make(chan Outcome, 1)}
	ask := func() *message.Read {
		l.token++
		l.calls[l.token] = k
		l.core.Ask(session.Read{Token: l.token, Op: k.Op, Deadline: k.deadline, Exact: k.Exact})
		l.flush(l.core)
		m, err := message.Decode(l.s.Members().Config, l.eff.Sends[0].Frame)
		if err != nil {
			t.Fatal(err)
		}
		q, _ := m.Read()
		return q
	}
	first := ask()
	l.renew()
	if len(l.held) != 1 || l.held[0] != k {
		t.Fatalf("held %v", l.held)
	}
	second := ask()
	if second.Nonce == first.Nonce {
		t.Fatal("the nonce is the same")
	}
	result := []byte("rows")
	for from := range 3 {
		select {
		case out := <-k.done:
			t.Fatalf("%d answers suffice: %v", from, out)
		default:
		}
		a := &message.ReadAnswer{Nonce: second.Nonce, Items: []message.ReadItem{{Version: 7, Digest: message.ResultDigest(result), Full: true, Result: result}}}
		l.answers = []readAnswer{{from, a}}
		l.step(l.core, 0, nil)
	}
	if out := <-k.done; out.Err != nil || !out.Read || out.Version != 7 || string(out.Result) != "rows" {
		t.Errorf("%+v", out)
	}
}

// TestUnansweredRead: a read that was never ordered is definitely not done.
func TestUnansweredRead(t *testing.T) {
	l := testLoop(t)
	k := &Call{Op: []byte("op"), Read: true, deadline: 5, done: make(chan Outcome, 1)}
	l.calls[1] = k
	l.core.Ask(session.Read{Token: 1, Op: k.Op, Deadline: k.deadline, Exact: true})
	l.flush(l.core)
	l.step(l.core, 5, nil)
	var e *Error
	if out := <-k.done; !errors.As(out.Err, &e) || e.Outcome != session.OutcomeNotDone || e.Cause == "" || e.Next == "" {
		t.Errorf("%v", out.Err)
	}
}

// TestCancelled: a call that was not sent is forgotten as soon as nobody waits for it, and is
// definitely not done.
func TestCancelled(t *testing.T) {
	for name, c := range map[string]struct {
		call  *Call
		enter func(*loop, *Call)
		want  session.Outcome
	}{
		"held":   {&Call{}, func(*loop, *Call) {}, session.OutcomeNotDone},
		"queued": {&Call{}, func(l *loop, k *Call) { l.core.Submit(k.token, k.Op, k.deadline) }, session.OutcomeNotDone},
		"read": {&Call{Read: true}, func(l *loop, k *Call) {
			l.core.Ask(session.Read{Token: k.token, Op: k.Op, Deadline: k.deadline})
			l.flush(l.core)
		}, session.OutcomeNotDone},
		"under way": {&Call{}, func(l *loop, k *Call) { l.core.Submit(k.token, k.Op, k.deadline); l.flush(l.core) }, session.OutcomeUnknown},
	} {
		l := testLoop(t)
		l.r.Timeout = time.Minute
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan Outcome, 1)
		go func() { ended <- l.s.Do(ctx, c.call) }()
		<-l.r.wake
		l.take(0)
		if name != "held" {
			l.token++
			l.held, l.calls[l.token], c.call.token = nil, c.call, l.token
			c.enter(l, c.call)
		}
		cancel()
		select {
		case <-l.r.wake:
			l.take(0)
		case out := <-ended:
			t.Fatalf("%s: the loop is not told: %v", name, out.Err)
		}
		var e *Error
		if out := <-ended; !errors.As(out.Err, &e) || e.Outcome != c.want {
			t.Errorf("%s: %v", name, out.Err)
		} else if (e.Outcome == session.OutcomeUnknown) != strings.Contains(e.Next, "may still take effect") {
			t.Errorf("%s: wrong advice: %v", name, e)
		}
		if len(l.held) > 0 || l.core.Queued() > 0 || c.want == session.OutcomeNotDone && l.calls[l.token] != nil {
			t.Errorf("%s: it is still there", name)
		}
	}
}

package conn

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/session"
)

func TestClockLeavesOutStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Router{began: time.Now()}
		expect := func(after, want time.Duration) {
			t.Helper()
			if <-time.After(after); r.elapsed() != want {
				t.Fatalf("the clock reads %v, want %v", r.elapsed(), want)
			}
		}
		r.stalls.probe()
		expect(time.Second, time.Second) // that probe ran at once
		r.stalls.begin()
		expect(toleratedStall, time.Second+toleratedStall)
		expect(3*time.Second, time.Second+toleratedStall)
		r.stalls.end()
		expect(time.Second, 2*time.Second+toleratedStall)
		if got := r.stalls.subtractFrom(0); got != r.elapsed() {
			t.Errorf("an old reading has set the clock back to %v", got)
		}
		if got := time.Duration(r.After(0)); got != 5*time.Second+toleratedStall {
			t.Errorf("the clock of routes reads %v", got)
		}
	})
}

// Keep relies on this to report a lease that may have expired.
func TestStallDoesNotOutlastAContext(t *testing.T) {
	for name, x := range map[string]struct {
		read, started, sent bool
		outcome             session.Outcome
		cause               string
	}{
		"a write without links": {outcome: session.OutcomeNotDone, cause: "not sent: "},
		"a write in the queue":  {started: true, outcome: session.OutcomeNotDone, cause: "not sent in time"},
		"a write in flight":     {started: true, sent: true, outcome: session.OutcomeUnknown, cause: "timed out"},
		"a read in flight":      {read: true, started: true, sent: true, outcome: session.OutcomeNotDone, cause: "timed out"},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := testLoop(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			k := &Call{Op: []byte("op"), Read: x.read}
			if err := l.s.send(ctx, k); err != nil {
				t.Fatal(err)
			}
			if x.started {
				l.s.queue = nil
				l.start(k)
			}
			if x.sent {
				l.flush(l.core)
			}
			l.r.stalls.begin()
			<-ctx.Done()
			stalled := l.r.now()
			l.s.giveUp(ctx, k)
			if l.take(l.r.now()); stalled >= k.deadline || l.r.now() != stalled {
				t.Errorf("%s: the clock has gone from %d to %d, which would end other calls early", name, stalled, l.r.now())
			}
			var e *Error
			if len(k.done) == 0 || !errors.As((<-k.done).Err, &e) || e.Outcome != x.outcome || !strings.HasPrefix(e.Cause, x.cause) {
				t.Errorf("%s: when its context ends, its error is %v", name, e)
			}
		})
	}
}

func TestPatienceOutlastsAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Router{began: time.Now()}
		r.stalls.begin()
		time.AfterFunc(2*time.Second, r.stalls.end)
		if !r.Outlasts(t.Context(), time.Second) || r.elapsed() < time.Second || r.elapsed() > time.Second+toleratedStall {
			t.Errorf("a wait of a second has ended after %v on the client's clock", r.elapsed())
		}
	})
}

// A stall that begins around a deadline holds back the tick at which the core would end the call.
func TestCallEndsOnTimeWheneverAStallBegins(t *testing.T) {
	const timeout = 20*Tick + time.Millisecond
	for begins := timeout - toleratedStall - Tick; begins < timeout+Tick; begins += 2 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			r := testLoop(t).r
			go r.run()
			defer r.Close()
			time.AfterFunc(begins, func() { r.stalls.begin() })
			ending := time.AfterFunc(time.Minute, r.stalls.end)
			defer ending.Stop()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			began := time.Now()
			if out := r.first.Do(ctx, &Call{Op: []byte("op")}); out.Err == nil || time.Since(began) > timeout+Tick {
				t.Errorf("with a stall from %v, a call of %v ends after %v with %v", begins, timeout, time.Since(began), out.Err)
			}
		})
	}
}

func TestPatienceWaitsForTheProbeOrItsContext(t *testing.T) {
	for name, x := range map[string]struct {
		timeout, took time.Duration
		outlasts      bool
	}{
		"the probe":   {timeout: time.Hour, took: time.Minute, outlasts: true},
		"the context": {timeout: time.Second, took: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &Router{began: time.Now()}
			r.stalls.begin()
			defer time.AfterFunc(time.Minute, r.stalls.end).Stop()
			ctx, cancel := context.WithTimeout(t.Context(), x.timeout)
			defer cancel()
			if got := r.Outlasts(ctx, Tick); got != x.outlasts || time.Since(r.began) != x.took {
				t.Errorf("%s ends first: got %v after %v", name, got, time.Since(r.began))
			}
		})
	}
}

// The clock also stands still during an SSH agent's prompt. Probes then run at once, and cannot slow the loop down.
func TestPatiencePausesForAtLeastATick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Router{began: time.Now()}
		if !r.Outlasts(t.Context(), time.Microsecond) || time.Since(r.began) != Tick {
			t.Errorf("it has paused for %v", time.Since(r.began))
		}
	})
}

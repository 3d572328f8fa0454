package conn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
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
	synctest.Test(t, func(t *testing.T) {
		r := &Router{began: time.Now()}
		r.stalls.past = time.Minute // earlier stalls stay left out
		r.began = r.began.Add(-time.Minute)
		s := &Keyspace{Router: r}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		k := &Call{Read: true}
		if err := s.send(ctx, k); err != nil {
			t.Fatal(err)
		}
		r.stalls.begin()
		if <-ctx.Done(); r.now() >= k.deadline {
			t.Fatal("the clock has not stood still")
		}
		if s.giveUp(ctx, k); r.now() != k.deadline {
			t.Errorf("the context has ended, and the clock reads %d for a deadline of %d", r.now(), k.deadline)
		}
	})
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

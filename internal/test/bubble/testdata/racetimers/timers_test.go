// Package racetimers tests the runtime that scripts/race-overlay.sh patches, and scripts/race.sh runs it first.
// It is below testdata because it would crash a plain `go test -race ./...`.
package racetimers

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Without the overlay, this nearly always crashes on two idle cores. On a busy machine it often passes.
func TestDueTimers(t *testing.T) {
	const rounds = 20_000
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var readers sync.WaitGroup
		for range 4 {
			readers.Go(func() {
				for range rounds {
					<-time.After(0)
				}
				for range rounds {
					overdue := time.After(time.Nanosecond)
					<-time.After(time.Microsecond)
					<-overdue
				}
			})
		}
		readers.Wait()
		if got, want := time.Since(began), rounds*time.Microsecond; got != want {
			t.Errorf("%v of virtual time passed, want %v", got, want)
		}
	})
}

// The detector must know that a timer's function runs after the timer was set, or it reports false races.
func TestTimersSynchronise(t *testing.T) {
	count := func(t *testing.T) {
		steps := 0
		for _, delay := range []time.Duration{0, time.Millisecond, 0, time.Millisecond} {
			fired := make(chan struct{})
			steps++
			time.AfterFunc(delay, func() {
				steps++
				close(fired)
			})
			<-fired
		}
		if steps != 8 {
			t.Errorf("counted %d steps, want 8", steps)
		}
	}
	count(t)
	synctest.Test(t, count)
}

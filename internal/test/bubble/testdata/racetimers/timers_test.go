// Package racetimers tests the runtime that scripts/race-overlay.sh patches, and scripts/race.sh runs it first.
// It is below testdata because it would crash a plain `go test -race ./...`.
package racetimers

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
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
					fired := make(chan struct{})
					time.AfterFunc(0, func() { close(fired) })
					<-fired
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

// A bubble's first timer creates its race context. If two timers each created one, the detector would
// forget what came before one of them, and report a false race.
func TestFirstTimersShareOneContext(t *testing.T) {
	for range 2000 {
		synctest.Test(t, func(t *testing.T) {
			var started atomic.Int32
			var written [2]bool
			for i := range written {
				go func() {
					started.Add(1)
					for spins := 0; started.Load() < 2 && spins < 10_000; spins++ { // so that both timers fire at once
					}
					written[i] = true
					<-time.After(0)
				}()
			}
			<-time.After(time.Second)
			if !written[0] || !written[1] {
				t.Errorf("time passed before both goroutines had written: %v", written)
			}
		})
	}
}

// Two goroutines that both take the overlay's lock must not count as synchronised.
func TestRaceAcrossTimersIsReported(t *testing.T) {
	if os.Getenv("RACE_ON_PURPOSE") != "" {
		synctest.Test(t, raceAcrossTimers)
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$")
	child.Env = append(os.Environ(), "RACE_ON_PURPOSE=1")
	if out, err := child.CombinedOutput(); !strings.Contains(string(out), "WARNING: DATA RACE") {
		t.Errorf("the detector reported no race: %v\n%s", err, out)
	}
}

func raceAcrossTimers(*testing.T) {
	shared := 0
	go func() {
		shared++
		time.AfterFunc(0, func() {})
	}()
	time.Sleep(time.Second) // orders the writes in virtual time; a timer's channel would synchronise them
	time.AfterFunc(0, func() {})
	shared++
}

package client

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// proofLink delivers proofs in order at a fixed rate, also those that nobody waits for.
type proofLink struct {
	proofWindow
	rate    int // bytes per second
	latency time.Duration
	silent  bool // no bytes arrive

	guard      sync.Mutex
	free       time.Time
	sent, done int
	slowest    time.Duration // from a question to its proof
}

func (l *proofLink) read(ctx context.Context, size int) {
	turn, err := l.enter(ctx, func() bool {
		l.guard.Lock()
		defer l.guard.Unlock()
		return !l.silent && time.Now().Before(l.free)
	})
	if err != nil {
		return
	}
	defer l.leave(turn, 0)
	l.guard.Lock()
	took := max(time.Until(l.free), 0) + time.Duration(size)*time.Second/time.Duration(l.rate)
	l.free, l.sent, l.slowest = time.Now().Add(took), l.sent+1, max(l.slowest, took+l.latency)
	l.guard.Unlock()
	select {
	case <-time.After(took + l.latency):
		l.leave(turn, size)
		l.guard.Lock()
		defer l.guard.Unlock()
		l.done++
	case <-ctx.Done():
	}
}

// run starts reads with a pause after each, and returns how long all have taken.
func (l *proofLink) run(reads, size int, pause, timeout time.Duration) time.Duration {
	var all sync.WaitGroup
	began := time.Now()
	for range reads {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			l.read(ctx, size)
		})
		<-time.After(pause)
	}
	all.Wait()
	return time.Since(began)
}

func TestBurstOfLongProofsWaitsInTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &proofLink{rate: 1_250_000, latency: 10 * time.Millisecond}
		l.run(10, 1000, time.Second, time.Minute)
		if took := l.run(80, 200_000, 0, time.Minute); l.done != 90 || l.slowest > 1500*time.Millisecond || took > 15*time.Second {
			t.Errorf("%d reads are done after %v, and the slowest proof took %v", l.done, took, l.slowest)
		}
	})
}

func TestOverloadOfProofsDeliversWhatTheLinkCarries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &proofLink{rate: 1_000_000, latency: 10 * time.Millisecond}
		l.run(1500, 200_000, 20*time.Millisecond, 5*time.Second) // ten times the 150 that fit
		if l.done < 140 || l.sent > l.done+10 || len(l.waiting) > 0 || l.window.InFlight() > 0 {
			t.Errorf("%d of %d proofs came in time; %d reads wait, and %d bytes are in flight", l.done, l.sent, len(l.waiting), l.window.InFlight())
		}
	})
}

func TestWindowOfShortProofsGrowsOnADistantLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &proofLink{rate: 100_000_000, latency: 100 * time.Millisecond}
		first, second := l.run(500, 1000, 0, time.Minute), l.run(250, 1000, 0, time.Minute)
		if first > 8*l.latency || second > 2*l.latency {
			t.Errorf("the first burst took %v, and the second %v", first, second)
		}
	})
}

func TestProofsDoNotWaitForEachOtherInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &proofLink{rate: 100_000_000, latency: time.Hour, silent: true}
		if l.run(100, 1000, 0, 2*hedgeDelay); l.sent != 100 {
			t.Errorf("%d of 100 reads were sent", l.sent)
		}
	})
}

package sim

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func loaded(l *load, clients, millis int, o Options) *World {
	o.N, o.Tier, o.Calm, o.Clients, o.Messages, o.Horizon, o.load = 4, "model", true, clients, 1<<30, millis, l
	w := newWorld(1, o)
	w.run()
	return w
}

// outcomes counts the calls by how they ended, and the bytes of those done in the given time.
func (w *World) outcomes(within micros) (count map[session.Outcome]int, bytes int) {
	count = map[session.Outcome]int{}
	for _, o := range w.check.history {
		if count[o.outcome]++; o.outcome == session.OutcomeDone && o.ended <= within {
			bytes += len(o.op)
		}
	}
	return count, bytes
}

func TestOverloadSlowsDownAndNothingElse(t *testing.T) {
	testenv.FullTier(t)
	for _, c := range []struct {
		mbit, value, clients, callers, millis int
		fits                                  bool // within the timeout of 10 s
	}{
		{10, 128, 1, 1024, 1500, true},
		{10, 1 << 10, 4, 64, 1500, true},
		{10, 64 << 10, 1, 16, 6000, true},
		{10, 64 << 10, 1, 200, 10_000, false},
		{10, 1500_000, 1, 1, 10_000, true},
		{10, 1500_000, 4, 1, 10_000, true},
		{100, 64 << 10, 1, 16, 1000, true},
		{100, 64 << 10, 4, 8, 500, true},
		{100, 500_000, 1, 6, 1500, true},
		{1000, 1000_000, 1, 4, 300, true},
	} {
		t.Run(fmt.Sprintf("%d Mbit, %d clients of %d callers, %d bytes", c.mbit, c.clients, c.callers, c.value), func(t *testing.T) {
			w := loaded(&load{mbit: c.mbit, valueBytes: c.value, callers: c.callers, timeout: 1000}, c.clients, c.millis, Options{})
			count, bytes := w.outcomes(micros(c.millis) * millisecond)
			share := bytes * 8 / (c.millis * 10 * c.mbit * min(c.clients, 4) / 4)
			t.Logf("%v; %d%% of what the links can carry", count, share)
			if w.result.Violation != "" {
				t.Error(w.result.Violation)
			}
			if count[session.OutcomeUnknown] > 0 || c.fits == (count[session.OutcomeNotDone] > 0) {
				t.Errorf("the calls ended as %v", count)
			}
			if share < 60 {
				t.Errorf("overload: the operations that were done fill %d%% of the links", share)
			}
		})
	}
}

package sim

import (
	"testing"

	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// runFleet runs hosts that share one key, and requires the checkers to find nothing.
func runFleet(t *testing.T, f fleet, hosts, millis int, o Options) *World {
	t.Helper()
	o.N, o.Tier, o.Clients, o.Messages, o.Horizon = 4, "model", hosts, 1<<30, millis
	o.load = &load{mbit: 1000, callers: 1, timeout: 1000, fleet: &f}
	w := newWorld(1, o)
	if w.run(); w.result.Violation != "" {
		t.Fatal(w.result.Violation)
	}
	return w
}

func (w *World) failedCalls() int {
	count, _ := w.outcomes(0)
	return count[session.OutcomeNotDone] + count[session.OutcomeUnknown]
}

func TestFleetKeepsItsSessionsAndSharesSlots(t *testing.T) {
	testenv.FullTier(t)
	w := runFleet(t, fleet{pause: 4 * second}, 400, 5000, Options{Calm: true, Byzantine: "none"})
	calls, slots := len(w.check.history), 0
	for _, o := range w.check.history {
		slots = max(slots, int(o.seq))
	}
	if failed := w.failedCalls(); failed > 0 || calls < 800 || calls < 4*slots {
		t.Errorf("%d renewals took %d slots, and %d failed", calls, slots, failed)
	}
}

func TestFleetSurvivesFaults(t *testing.T) {
	testenv.FullTier(t)
	for _, o := range []Options{
		{Byzantine: "none", Faults: []string{"kill", "clean stop"}},
		{Byzantine: "twins", Primary: true, Calm: true},
	} {
		if w := runFleet(t, fleet{pause: 4 * second}, 300, 3000, o); w.failedCalls() > 0 {
			t.Errorf("%d renewals failed with %+v", w.failedCalls(), o)
		}
	}
}

// Hosts restart until their key has far more sessions than records, and old requests come again [I3].
func TestFleetWithTooManySessionsExecutesNothingTwice(t *testing.T) {
	testenv.FullTier(t)
	const records = 8
	w := runFleet(t, fleet{pause: 4 * second, sessionBytes: records * 16 << 10}, 4, 200_000,
		Options{Byzantine: "none", Faults: []string{"client restarts", "old messages again"}})
	served := map[[2]int]bool{}
	for _, o := range w.check.history {
		if o.done && o.outcome == session.OutcomeDone {
			served[[2]int{o.client, int(o.begun / (65 * second))}] = true
		}
	}
	if len(served) <= records || w.failedCalls() == 0 {
		t.Errorf("the hosts were served in %d periods, and %d calls failed", len(served), w.failedCalls())
	}
}

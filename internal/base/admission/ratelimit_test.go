package admission

import (
	"testing"
	"time"
)

func TestGateHasABurstAndThenARate(t *testing.T) {
	var g Limiter
	now, r := time.Now(), Rate{Gap: NetworkGap, Burst: HandshakeBurst}
	for i := range HandshakeBurst + 1 {
		if wait, ok := g.Enter(now, r, time.Second); wait > 0 || !ok {
			t.Fatalf("turn %d waits for %v, %v", i, wait, ok)
		}
	}
	for i := range int(time.Second / NetworkGap) {
		if wait, ok := g.Enter(now, r, time.Second); wait != time.Duration(i+1)*NetworkGap || !ok {
			t.Fatalf("turn %d after the burst waits for %v, %v", i, wait, ok)
		}
	}
	if _, ok := g.Enter(now, r, time.Second); ok {
		t.Fatal("one waits for more than a second")
	}
	if g.Charge(now, r, 1000, MaxHandshakeDebt); g.Open(now.Add(MaxHandshakeDebt-NetworkGap)) || !g.Open(now.Add(MaxHandshakeDebt)) {
		t.Errorf("a large charge leaves a debt of %v", g.next.Sub(now))
	}
}

func TestGatesForgetOnlyWhatOwesNothing(t *testing.T) {
	var all Limiters[int]
	now, r := time.Now(), Rate{Gap: time.Second, Burst: 1}
	all.Of(-1, now, r).Charge(now, r, 2000, time.Hour)
	for key := range 1000 {
		now = now.Add(time.Second)
		all.Of(key, now, r).take(now, r)
	}
	if len(all.entries) > 4 || all.Of(-1, now, r).Open(now) {
		t.Errorf("%d gates are kept, or a debt is forgotten", len(all.entries))
	}
}

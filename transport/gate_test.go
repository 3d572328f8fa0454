package transport

import (
	"testing"
	"time"
)

func TestGateHasABurstAndThenARate(t *testing.T) {
	var g gate
	now, r := time.Now(), rate{greetGap, greetBurst}
	for i := range greetBurst + 1 {
		if wait, ok := g.enter(now, r, time.Second); wait > 0 || !ok {
			t.Fatalf("turn %d waits for %v, %v", i, wait, ok)
		}
	}
	for i := range int(time.Second / greetGap) {
		if wait, ok := g.enter(now, r, time.Second); wait != time.Duration(i+1)*greetGap || !ok {
			t.Fatalf("turn %d after the burst waits for %v, %v", i, wait, ok)
		}
	}
	if _, ok := g.enter(now, r, time.Second); ok {
		t.Fatal("one waits for more than a second")
	}
	if g.charge(now, r, 1000, maxWasteDebt); g.open(now.Add(maxWasteDebt-greetGap)) || !g.open(now.Add(maxWasteDebt)) {
		t.Errorf("a large charge leaves a debt of %v", g.next.Sub(now))
	}
}

func TestGatesForgetOnlyWhatOwesNothing(t *testing.T) {
	var all gates[int]
	now, r := time.Now(), rate{time.Second, 1}
	all.of(-1, now, r).charge(now, r, 2000, time.Hour)
	for key := range 1000 {
		now = now.Add(time.Second)
		all.of(key, now, r).take(now, r)
	}
	if len(all.entries) > 4 || all.of(-1, now, r).open(now) {
		t.Errorf("%d gates are kept, or a debt is forgotten", len(all.entries))
	}
}

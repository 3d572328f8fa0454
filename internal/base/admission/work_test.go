package admission

import (
	"slices"
	"testing"
	"time"
)

// modelScans returns the part of a node's time that each scanner gets. They always have another scan
// of their length to run. A light client calls once in each period, unless that is 0.
func modelScans(period time.Duration, scans ...time.Duration) []float64 {
	const duration = 30 * time.Second
	s, now, parts := newShares(), time.Unix(1, 0), make([]float64, len(scans))
	for next, end := now, now.Add(duration); now.Before(end); {
		before := now
		for i, scan := range scans {
			if period > 0 && !now.Before(next) {
				s.visit(Key{'l'}).call(now)
				next = now.Add(period)
			}
			if key := (Key{byte(i)}); s.admitsWork(key, now) {
				x := s.visit(key)
				x.call(now)
				now = now.Add(scan)
				s.charge(key, int(scan/time.Microsecond), scan, now)
				x.answer(now)
				parts[i] += scan.Seconds() / duration.Seconds()
			}
		}
		now = later(now, before.Add(time.Millisecond))
	}
	return parts
}

func TestScannersShareTime(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		period      time.Duration
		scans       []time.Duration
		least, most float64
	}{
		"alone":                       {0, []time.Duration{100 * ms}, 0.999, 1.001},
		"long scans":                  {20 * ms, []time.Duration{200 * ms}, 0.45, 0.52},
		"pages":                       {20 * ms, []time.Duration{4 * ms}, 0.45, 0.52},
		"beside a nearly idle client": {2000 * ms, []time.Duration{50 * ms}, 0.85, 1},
		"unequal scanners":            {0, []time.Duration{100 * ms, 4 * ms}, 0.4, 0.6},
		"three beside a light client": {20 * ms, []time.Duration{50 * ms, 50 * ms, 50 * ms}, 0.13, 0.2},
	} {
		if parts := modelScans(c.period, c.scans...); slices.Min(parts) < c.least || slices.Max(parts) > c.most {
			t.Errorf("%s: the scanners get %.2f of the time, want %.2f to %.2f each", name, parts, c.least, c.most)
		}
	}
}

func TestExpensiveCallsGoOneAtATime(t *testing.T) {
	const scan = 100 * time.Millisecond
	s, now := newShares(), time.Unix(1, 0)
	expect := func(want bool, when string) {
		t.Helper()
		if s.admitsWork(heavy, now) != want {
			t.Fatalf("%s: admitted is not %v", when, want)
		}
	}
	x := s.visit(heavy)
	s.charge(heavy, 200_000, scan, now)
	x.call(now)
	expect(true, "alone")
	s.visit(Key{2}).call(now.Add(-aloneAfter / 2))
	expect(false, "beside a client that may return")
	x.answer(now)
	expect(true, "after the answer")
	x.call(now)
	now = now.Add(2 * scan)
	expect(true, "if no answer comes")
	s.visit(Key{2}).call(now)
	s.charge(heavy, 100, time.Second, now)
	expect(true, "after a stall during little work")
}

func TestCheapCallsPrepareNoSecondBurst(t *testing.T) {
	const scan = 60 * time.Millisecond
	s, now := newShares(), time.Unix(1, 0)
	burst := func(after time.Duration, most uint64) (admitted uint64) {
		now = now.Add(after)
		x := s.visit(heavy)
		for range 100 {
			x.call(now)
			x.answer(now)
		}
		for ; admitted < most && s.admitsWork(heavy, now) && s.admits(heavy, requestCost, now); admitted++ {
			s.begin(heavy, RequestID{Number: admitted}, requestCost, now)
			x.call(now)
		}
		for number := range admitted {
			now = now.Add(scan)
			s.visit(light).call(now)
			s.charge(heavy, 200_000, scan, now)
			s.end(heavy, RequestID{Number: number}, true, now)
		}
		return admitted
	}
	got := []uint64{burst(0, 1), burst(scan, 1), burst(maxDebt, 12), burst(maxDebt, 12), burst(maxDebt, 12), burst(aloneAfter-2*maxDebt, 12)}
	if want := []uint64{1, 1, 12, 1, 1, 12}; !slices.Equal(got, want) {
		t.Errorf("bursts of %v scans, want %v", got, want)
	}
}

package flow

import "testing"

// steady keeps a window full of messages on a path, and returns the share of the path's
// rate that the second half of them used, and the latency of the last.
func steady(rate, delay uint64, size int) (percent, latency uint64) {
	type message struct {
		sample     Sample
		sent, done uint64 // in thousandths of a tick
	}
	var w Window
	var flight []message
	var now, free, half uint64
	const count = 2000
	for delivered := 1; ; delivered++ {
		for w.Admits(size) {
			free = max(free, now) + 1000*uint64(size)/rate
			flight = append(flight, message{w.Sent(size, true), now, free + 1000*delay})
		}
		m := flight[0]
		now, latency, flight = m.done, (m.done-m.sent)/1000, flight[1:]
		w.Ended(m.sample)
		w.Delivered(m.sample, latency)
		switch delivered {
		case count / 2:
			half = now
		case count:
			return 100 * 1000 * count / 2 * uint64(size) / rate / (now - half), latency
		}
	}
}

func TestWindowFillsAPathWithoutALongQueue(t *testing.T) {
	for _, rate := range []uint64{3_000, 30_000, 300_000} { // bytes per tick
		for _, delay := range []uint64{1, 8, 30} {
			for _, size := range []int{16 << 10, 64 << 10, 200 << 10} {
				own := delay + uint64(size)/rate
				if percent, latency := steady(rate, delay, size); percent < 70 || latency > own+max(maxQueueing, uint64(size)/rate)+1 {
					t.Errorf("%d bytes a tick, a delay of %d, messages of %d: %d%% of the rate at a latency of %d", rate, delay, size, percent, latency)
				}
			}
		}
	}
}

func TestWindowShrinksByHalfAtMostAndNeverCloses(t *testing.T) {
	var w Window
	first := w.Sent(1000, true)
	w.Delivered(first, 1)
	for want := initialWindow / 2; want >= MinWindow/2; want /= 2 {
		s := w.Sent(1000, true)
		w.Ended(s)
		if w.Delivered(s, 1000); w.Size() != max(want, MinWindow) {
			t.Fatalf("after a late answer the window is %d, want %d", w.Size(), max(want, MinWindow))
		}
	}
	if w.Admits(1 << 20) {
		t.Error("a long message may join one that is in flight")
	}
	if w.Ended(first); !w.Admits(1 << 20) {
		t.Error("a long message may not fly alone")
	}
}

func TestWindowJudgesAMessageAgainstItsKind(t *testing.T) {
	const short, long = 1000, MinWindow + 1
	type answer struct {
		size  int
		ticks uint64
		probe bool
	}
	for name, c := range map[string]struct {
		answers []answer
		shrinks bool // at the last one
	}{
		"a further round":                 {[]answer{{short, 45, true}, {long, 90, false}}, false},
		"a short message that is as slow": {[]answer{{short, 45, true}, {long, 90, false}, {short, 90, false}}, true},
		"a queue without that round":      {[]answer{{short, 45, true}, {long, 50, false}, {long, 90, false}}, true},
		"one tentative reply":             {[]answer{{short, 45, true}, {long, 70, false}, {long, 100, false}}, false},
		"a queue from the start":          {[]answer{{short, 45, true}, {long, 120, false}}, true},
		"a queue on a short path":         {[]answer{{short, 1, true}, {long, 13, false}}, true},
		"a path that has become longer":   {[]answer{{short, 15, true}, {long, 30, false}, {short, 45, true}, {long, 90, false}}, false},
	} {
		var w Window
		before := 0
		for _, a := range c.answers {
			before = w.Size()
			w.Delivered(Sample{size: a.size, ahead: before, probe: a.probe}, a.ticks)
		}
		if w.Size() < before != c.shrinks {
			t.Errorf("%s: the window goes from %d to %d bytes", name, before, w.Size())
		}
	}
}

func TestTimerFollowsSizeAndLatencyWithinBounds(t *testing.T) {
	const least, size = 100, 256 << 10
	var timer Timer
	expect := func(when string, want uint64) {
		t.Helper()
		if got := timer.Timeout(least, size); got != want {
			t.Errorf("%s: a timeout of %d, want %d", when, got, want)
		}
	}
	expect("at first", 200)
	for _, want := range []uint64{400, 800, 1600, 1600} {
		timer.Expired()
		expect("after an expiry", want)
	}
	timer.Answered(100)
	expect("after an answer", 300)
	timer.Answered(1 << 30)
	expect("after a trickled answer", Longest(size))
}

func TestInflowTellsSlowFromSilent(t *testing.T) {
	const size = 64 << 10
	var f Inflow
	if f.Slow(1) || f.Expects(1, 1, size) || f.Skew(1, size) != 0 {
		t.Fatal("a host that has seen no slow frame allows for one")
	}
	f.Observe(100, 20)
	if !f.Expects(120+silence-1, 90, size) || f.Expects(120+silence, 90, size) || f.Skew(110, size) != 40 {
		t.Errorf("after one slow frame: %+v", f)
	}
	if f.Slow(100 + inflowMemory) {
		t.Error("a slow frame is remembered for ever")
	}
	for now := uint64(1000); now < 1000+Longest(size)+10; now++ {
		if f.Observe(now, now-1000); f.Expects(now, 1000, size) != (now < 1000+Longest(size)) || f.Skew(now, size) > Longest(size) {
			t.Fatalf("a peer that trickles bytes for %d ticks: %+v", now-1000, f)
		}
	}
}

func TestEndlessFrameIsSoonForgotten(t *testing.T) {
	const minute, day = 60 * 100, 24 * 60 * 60 * 100
	var f Inflow
	if f.Observe(day, day); !f.Slow(day+minute) || f.Slow(day+5*minute) {
		t.Errorf("a frame that was trickled for a day is remembered for %d ticks", f.until-day)
	}
}

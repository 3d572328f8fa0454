package host

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

func TestTimeLeftIncludesCatchingUp(t *testing.T) {
	const now = 300 * meterSecond
	first := control.Copy{Bytes: 300, TotalBytes: 400, BytesPerSecond: 1}
	for name, c := range map[string]struct {
		meter   copyMeter
		copied  control.Copy
		seconds message.Ticks
	}{
		"an idle group":           {copyMeter{}, first, 100},
		"a busy group":            {copyMeter{behind: 300 * 2 * busySlots}, first, 271},
		"a half busy group":       {copyMeter{behind: 300 * busySlots / 2}, first, 170},
		"no rate yet":             {copyMeter{}, control.Copy{Bytes: 300, TotalBytes: 400}, 0},
		"more than the estimate":  {copyMeter{}, control.Copy{Bytes: 400, TotalBytes: 400, BytesPerSecond: 1}, 0},
		"differences alone":       {copyMeter{behind: 1e6}, control.Copy{Bytes: 300, BytesPerSecond: 1}, 0},
		"a later pass":            {copyMeter{last: 4 * now, share: 500}, control.Copy{}, 900},
		"one that takes longer":   {copyMeter{last: 2 * now, share: 100}, control.Copy{}, 300},
		"one that gains too late": {copyMeter{last: now, share: 100}, control.Copy{}, 0},
	} {
		if got := c.meter.ticksLeft(c.copied, now) / meterSecond; got != c.seconds {
			t.Errorf("%s: %v s are left, not %v", name, got, c.seconds)
		}
	}
}

func TestMeterLearnsTheShareOfAPass(t *testing.T) {
	m := copyMeter{into: new(engine.Import), began: 100}
	m.end(500)
	m.into, m.began = new(engine.Import), 500
	m.end(600)
	if want := (copyMeter{last: 100, endedAt: 600, share: wholeShare / 4}); m != want {
		t.Errorf("after passes of 400 and 100 ticks, the meter is %+v", m)
	}
}

// pass copies the present state in round trips of some ticks each, and returns the number of flushes before the last.
func (c *longCopy) pass(ticks message.Ticks, each func()) (flushes int) {
	for c.learner.Fetch(c.stable); c.learner.Fetching(); each() {
		c.now += ticks
		for _, s := range c.sources {
			s.at.now = c.now
		}
		c.learner.Tick(c.now)
		answers := c.answers
		c.answers = nil
		for _, f := range answers {
			c.learner.Receive(int(f.Author), f)
		}
		if c.learner.NeedsFlush() {
			seq, err := c.store.Flush()
			c.check(err)
			c.learner.Flushed(seq)
			flushes++
		}
	}
	return flushes - 1
}

func TestCopyForetellsItsEndAndFlushesSeldom(t *testing.T) {
	c := newLongCopy(t, 1)
	defer c.stopLearner()
	c.liar = -1
	var forecasts []uint64
	note := func() { forecasts = append(forecasts, c.learner.Copy().SecondsLeft) }
	flushes := c.pass(meterSecond/2, note)
	if most := int(c.now/progressFlushTime) + 1; flushes < most/2 || flushes > most {
		t.Errorf("%d flushes in %d ticks", flushes, c.now)
	}
	// The rows come in the last third of the round trips, and more slowly than the trees.
	const ahead = 20
	if shown, left := forecasts[len(forecasts)-ahead], uint64(ahead/2); shown < left/2 || shown > 2*left {
		t.Errorf("%d s were shown as left %d s before the end", shown, left)
	}
	if left := c.learner.Copy(); left.SecondsLeft != 0 || left.Bytes != 0 {
		t.Errorf("a finished copy shows %+v", left)
	}

	for _, pause := range []message.Ticks{meterSecond, 2 * maxPassGap} {
		c.write()
		c.now, forecasts = c.now+pause, nil
		c.learner.sync.meter.last = 1000 * meterSecond
		c.pass(1, note)
		if known := slices.Max(forecasts) > 0; known != (pause < maxPassGap) {
			t.Errorf("a pass after a pause of %d ticks shows %v", pause, forecasts)
		}
	}
}

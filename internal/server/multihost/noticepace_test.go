package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

func TestIntervalFollowsTheLatencyWithinBounds(t *testing.T) {
	var p noticePace
	for _, x := range [][2]message.Ticks{{0, minInterval}, {5, 20}, {100 * second, maxInterval}, {1, minInterval}} {
		for range 20 {
			p.observe(x[0])
		}
		if got := p.interval(); got > x[1] || got+3 < x[1] {
			t.Errorf("statements take %d ticks, and the interval is %d, not %d", x[0], got, x[1])
		}
	}
}

func TestBatchesArePacedUnlessThereIsContention(t *testing.T) {
	var (
		rate batchRate
		c    contention
	)
	batchTicks := func(from, to message.Ticks) (all []message.Ticks) {
		for now := from; now < to; now++ {
			if c.allowed(rate, now) <= now {
				rate.spend(now, 10)
				all = append(all, now-from)
			}
		}
		return all
	}
	want := []message.Ticks{0, 1, 2, 10, 20, 30}
	if got := batchTicks(100, 140); !slices.Equal(got, want) {
		t.Errorf("batches go at %v, want %v", got, want)
	}
	c.observe(twophase.Counts{Waits: 1}, 140)
	if got := batchTicks(140, 140+hurryFor); len(got) != int(hurryFor) {
		t.Errorf("under contention, batches go at %v", got)
	}
	c.observe(twophase.Counts{Waits: 2, ScanWaits: 1}, 140+hurryFor)
	if got := batchTicks(140+hurryFor, 170+hurryFor); !slices.Equal(got, []message.Ticks{9, 19, 29}) {
		t.Errorf("after contention, batches go at %v", got)
	}
}

func TestSavedUpVoteIsSentWithoutFurtherInput(t *testing.T) {
	r := newNoticeRig(t, there, here)
	at := r.now + maxInterval
	r.Replica(1).notices.outgoing.rate = batchRate{next: at}
	r.prepare()
	due := r.Replica(1).notices.due()
	r.expect(r.told(8, false) == nil && due <= at, "the member has sent %v, and sleeps until %d", r.told(8, false), due)
	for r.now < at {
		r.round(func() {})
	}
	r.expect(slices.Equal(r.told(8, false), []twophase.Kind{twophase.VoteThen}), "the member has sent %v", r.told(8, false))
}

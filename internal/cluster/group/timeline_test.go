package group

import (
	"math"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
)

func (h *harness) leaseClock(r directory.Ranges) int64 {
	clock, _ := h.Serves(nameIn(r))
	return clock.At(h.Running(h.e.Time))
}

func TestOnlyAQuorumWithCauseCorrectsTheClock(t *testing.T) {
	h := founded(t, 1)
	h.e.Present -= 4000
	h.say(h.ClockStatement(), 4, 5, 6, 7)
	h.expect(h.timeline.corrections == 0, "clocks within four time bounds were corrected")

	h.e.Present -= 60_000
	start, first := h.leaseClock(staying), h.ClockStatement()
	h.say(first, 4, 5, clientID)
	h.e.Present += 2000
	h.runSlot(func() {})
	h.expect(h.leaseClock(staying) == start, "old batch times and two members moved the lease clock")

	h.say(first, 6)
	h.e.Present += 11_000
	h.runSlot(func() {})
	h.expect(h.leaseClock(staying) == start+10_000, "in 11 s the lease clock ran for %d ms", h.leaseClock(staying)-start)
	h.expect(Load(h.e, h.genesis).timeline == h.timeline, "the timeline is not stored")

	h.e.Present -= 60_000
	h.say(first, 4, 5, 6, 7)
	h.expect(h.timeline.corrections == 1, "a statement was used twice")
}

func TestProtocol2NeverCorrectsTheClock(t *testing.T) {
	h := foundedAt(t, 1, protocol.V2)
	h.e.Present -= 60_000
	st := h.ClockStatement()
	h.expect(!h.Standing(h.e, &st).Open, "a member would state it")
}

func TestSourceCannotMoveTheClocksOfOtherKeyspaces(t *testing.T) {
	for _, time := range []int64{1e9, math.MaxInt64} {
		h := founded(t, 1)
		before := h.leaseClock(staying)
		h.startReceiving()
		h.agree(pageFact(1, lastChunk(seal{time: time})))
		h.e.Time, h.e.Present = h.e.Time+1000, h.e.Present+1000
		h.runSlot(func() {})
		h.expect(h.serving(incoming) && h.CallTime(nameIn(incoming), h.e.Time) == time, "the move did not open at the seal's time %d", time)
		h.expect(h.leaseClock(staying) == before+1000 && h.CallTime(nameIn(staying), h.e.Time) == h.e.Time, "a seal at %d changed other clocks", time)
		h.expect(h.Running(h.e.Time) <= maxRunning+1000, "running time is unbounded")
	}
}

func TestRecoveriesKeepTheRunningTime(t *testing.T) {
	h := founded(t, 1)
	h.e.Present -= 60_000
	h.say(h.ClockStatement(), 4, 5, 6)
	h.e.Present += 30_000
	h.runSlot(func() {})
	want := h.leaseClock(staying)

	restored := h.reborn(func(cfg *message.Config) { cfg.Cluster[0]++ })
	restored.runSlot(func() {})
	h.expect(Load(restored.e, h.genesis).Running(h.e.Time) == want, "a restore took the lease clock back")

	e := *h.e
	e.Control = storage.NewMemRows()
	NewBase(&directory.Group{Ranges: halves[1]}, h.State, h.e).Write(&e, h.Policy)
	h.expect(Load(&e, h.genesis).Running(h.e.Time) == want, "a group's recovery took the lease clock back")
}

func TestTargetWaitsOutASmallSkew(t *testing.T) {
	h := founded(t, 1)
	h.startReceiving()
	h.agree(pageFact(1, lastChunk(seal{time: h.e.Time + 2000})))
	h.expect(!h.serving(incoming), "the target opened before the seal's time")
	h.wait(2000)
	h.runSlot(func() {})
	h.expect(h.serving(incoming) && h.timeline == timeline{} && len(h.floors) == 0, "an ordinary move left %+v and %v", h.timeline, h.floors)
}

// A deadline that the clock has reached is due at once, whatever the offset. 0 stands for no deadline.
func TestClockSaysWhenADeadlineIsDue(t *testing.T) {
	for _, x := range []struct{ floor, deadline, want int64 }{{0, 0, 0}, {100, 0, 0}, {100, 99, 99}, {100, 100, 100}, {100, 101, 5101}} {
		if got := (Clock{floor: x.floor, offset: 5000}).When(x.deadline); got != x.want {
			t.Errorf("%+v: got %d", x, got)
		}
	}
}

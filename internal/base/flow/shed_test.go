package flow

import (
	"math"
	"testing"
)

func TestLateCallsAreSkipped(t *testing.T) {
	const now = 100
	type call struct{ queued, deadline uint64 }
	describe := func(c call) Waiting[uint64] { return WaitingAt(now, c.queued, c.deadline) }
	for name, x := range map[string]struct {
		queue []call
		need  uint64
		want  int
	}{
		"an empty queue":                   {nil, 10, -1},
		"all are in time":                  {[]call{{0, 200}, {50, 150}}, 10, 0},
		"the oldest is late":               {[]call{{0, 110}, {1, 111}}, 10, 1},
		"all have expired":                 {[]call{{0, 99}, {100, 100}}, 0, -1},
		"the estimate exceeds the timeout": {[]call{{90, 110}, {91, 111}}, 1000, 1},
		"no deadline":                      {[]call{{0, math.MaxUint64}}, 1000, 0},
	} {
		if got := NextInTime(x.queue, x.need, describe); got != x.want {
			t.Errorf("%s: call %d is next, want %d", name, got, x.want)
		}
	}
}

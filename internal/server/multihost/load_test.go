package multihost

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestViewTimeoutFollowsOwnLoad(t *testing.T) {
	var l load
	for _, step := range []struct{ now, took, want message.Ticks }{
		{0, 1, 0},
		{10, 10, 80},
		{20, 5, 80},
		{30, 60 * second, second},
		{29 + loadMemory, 1, second},
		{30 + loadMemory, 1, 0},
	} {
		l.observe(step.now, step.took)
		if got := l.bound(&clock{now: step.now}); got != step.want {
			t.Errorf("at tick %d, after a step of %d: a bound of %d, want %d", step.now, step.took, got, step.want)
		}
	}
}

func TestViewTimeoutFollowsWaitsForTheCPU(t *testing.T) {
	steady := func(wait message.Ticks) *load {
		l := &load{}
		for range 10 * waitSamples {
			l.waited(0, wait)
		}
		return l
	}
	for wait, want := range map[message.Ticks]message.Ticks{0: 0, 2: second, 10: 5 * second, second: maxWaitTimeout} {
		if got := steady(wait).bound(&clock{}); got > want || got < want/2 {
			t.Errorf("waits of %d ticks give a bound of %d, want %d", wait, got, want)
		}
	}

	l := steady(second)
	if l.bound(&clock{now: 2 * loadMemory}); l.waited(2*loadMemory, 0) {
		t.Error("waits from before an idle time raise the bound again")
	}

	l = &load{}
	if l.waited(0, 3600*second); l.bound(&clock{}) > second/2 {
		t.Errorf("one pause gives a bound of %d", l.bound(&clock{}))
	}
	for now := range 2 * loadMemory {
		l.waited(now, 0)
	}
	if got := l.bound(&clock{now: 2 * loadMemory}); got != 0 {
		t.Errorf("long after the pause the bound is %d", got)
	}
}

func TestAPauseIsNoLongStep(t *testing.T) {
	const now, pause = 5 * second, 2 * second
	var l load
	l.observe(now-pause, pause) // the round that it interrupted
	l.waited(now, pause)
	l.observe(now+1, pause) // and the sync
	if got := l.bound(&clock{now: now + 1}); got > second/2 {
		t.Errorf("a pause gives a bound of %d", got)
	}
	if l.observe(now+pause, pause); l.bound(&clock{now: now + pause}) != maxLoadTimeout {
		t.Error("a long step after the pause does not count")
	}
}

func TestBoundHasNoGapUnderSteadyLoad(t *testing.T) {
	var l load
	l.observe(0, 12)
	for now := second; now < 5*loadMemory; now++ {
		if now%second == 7 {
			l.observe(now, 10)
		}
		if got := l.bound(&clock{now: now}); got < 80 {
			t.Fatalf("at tick %d the bound is %d", now, got)
		}
	}
}

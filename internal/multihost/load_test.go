package multihost

import (
	"testing"

	"github.com/tagma-db/tagma/pbft"
)

func TestViewTimeoutFollowsOwnLoad(t *testing.T) {
	var l load
	for _, step := range []struct{ now, took, want pbft.Ticks }{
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

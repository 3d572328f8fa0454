package frontend

import (
	"math"
	"testing"
)

func TestHeapLimitFitsTheCgroup(t *testing.T) {
	for _, c := range []struct {
		maxMemory    string
		cgroup, want int64
	}{
		{"", math.MaxInt64, DefaultHeapLimit}, {"", 128 << 20, 96 << 20}, {"64MiB", math.MaxInt64, 160 << 20}, {"64MiB", 128 << 20, 96 << 20},
	} {
		o := Options{MaxMemory: c.maxMemory}
		if got := o.heapLimit(c.cgroup, plainGoroutines); got != c.want {
			t.Errorf("with --max-memory %q under a limit of %d, the heap's is %d, want %d", c.maxMemory, c.cgroup, got, c.want)
		}
	}
}

func TestHeapLimitRisesWithTheClientsUpToTheBudget(t *testing.T) {
	const many = plainGoroutines + 1<<16
	for _, c := range []struct {
		maxMemory    string
		goroutines   int
		cgroup, want int64
	}{
		{"", many, math.MaxInt64, 2 << 30}, {"", many, 1 << 30, 768 << 20}, {"1GiB", many, math.MaxInt64, 1120 << 20}, {"", 100 * many, math.MaxInt64, 4192 << 20},
	} {
		o := Options{MaxMemory: c.maxMemory}
		if got := o.heapLimit(c.cgroup, c.goroutines); got != c.want {
			t.Errorf("%+v: the limit is %d", c, got)
		}
	}
}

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
		if got := o.heapLimit(c.cgroup); got != c.want {
			t.Errorf("with --max-memory %q under a limit of %d, the heap's is %d, want %d", c.maxMemory, c.cgroup, got, c.want)
		}
	}
}

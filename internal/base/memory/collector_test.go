package memory

import (
	"runtime"
	"testing"
	"time"
)

func TestOnlySmallBusyHeapsGrowByMoreThanHalf(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		budget          Budget
		live, perSecond uint64
		want            int
	}{
		"quiet":          {4096 * mib, 32 * mib, mib, 50},
		"busy":           {4096 * mib, 32 * mib, 16 * mib, 100},
		"very busy":      {4096 * mib, 32 * mib, 1000 * mib, 150},
		"a large heap":   {4096 * mib, 1000 * mib, 1000 * mib, 50},
		"a small budget": {256 * mib, 32 * mib, 1000 * mib, 50},
	} {
		if got := c.budget.growthPercent(c.live, c.perSecond, time.Second); got != c.want {
			t.Errorf("%s: GOGC is %d, want %d", name, got, c.want)
		}
	}
}

func TestPercentageIsSetAgainAfterCollections(t *testing.T) {
	set := make(chan int, 1)
	p := &collectorPace{budget: 4 << 30, percent: -1, set: func(percent int) int {
		select {
		case set <- percent:
		default: // the test is over
		}
		return 0
	}}
	p.collected()
	if first := <-set; first != leastGrowthPercent {
		t.Fatalf("GOGC begins at %d", first)
	}
	for range 1000 {
		runtime.KeepAlive(make([]byte, 64<<20))
		runtime.GC()
		select {
		case <-set: // only a higher one differs from the first
			return
		default:
		}
	}
	t.Error("GOGC has stayed the same through many collections of a busy process")
}

package node

import (
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

func TestLatencyBuckets(t *testing.T) {
	for micros := uint64(0); micros < 1<<32; micros += 1 + micros/50 {
		if got := highestMicros(latencyBucket(time.Duration(micros) * time.Microsecond)); got < micros || got > micros+micros/8 {
			t.Errorf("%d µs counts as %d µs", micros, got)
		}
	}
	if got := latencyBucket(100 * time.Hour); got != len(latencies{}.current)-1 {
		t.Errorf("the longest latency is in bucket %d", got)
	}
}

func TestLatencyPercentilesCoverTwoPeriods(t *testing.T) {
	var l latencies
	start := time.Now()
	for micros, count := range map[time.Duration]int{3: 50, 7: 40, 11: 9, 5000: 1} {
		for range count {
			l.add(start, micros*time.Microsecond)
		}
	}
	if got := *l.report(start.Add(2*latencyPeriod - 1)); got != (control.Latency{P50Micros: 3, P90Micros: 7, P99Micros: 11}) {
		t.Errorf("percentiles: %+v", got)
	}
	if got := *l.report(start.Add(2 * latencyPeriod)); got != (control.Latency{}) {
		t.Errorf("after two periods: %+v", got)
	}
}

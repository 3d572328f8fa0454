package health

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

func TestUsageBetween(t *testing.T) {
	first := control.Usage{UptimeMillis: 1000, CPUMicros: 1e6, PeakMemoryBytes: 1, DiskWriteBytes: 10, ReceivedBytes: 20, SentBytes: 30}
	later := control.Usage{UptimeMillis: 3000, CPUMicros: 2e6, PeakMemoryBytes: 5, DiskWriteBytes: 12, ReceivedBytes: 24, SentBytes: 36}
	got := UsageBetween(map[int]control.Usage{0: first, 1: later, 2: first, 4: first, 5: first},
		map[int]control.Usage{0: later, 1: first, 3: later, 4: {UptimeMillis: 2000, SentBytes: 40}, 5: {UptimeMillis: 2000, CPUMicros: 2e6}}) // 1, 4 and 5 have restarted
	if want := []NodeUsage{{Node: 0, Cores: 0.5, PeakMemoryBytes: 5, DiskRate: 1, ReceiveRate: 2, SendRate: 3}}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

package health

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// AskUsage returns the counters of the nodes that have a seat and answer, by node ID.
func AskUsage(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, timeout time.Duration) map[int]control.Usage {
	return askNodes[control.Usage](ctx, conn, s, func(id int) bool { return len(s.Node(id).Groups) > 0 }, timeout, &control.GetUsage{})
}

// NodeUsage is what a node claims to have used between two calls of AskUsage.
type NodeUsage struct {
	Node            int     `json:"node"`
	Cores           float64 `json:"busy_cores"`
	PeakMemoryBytes uint64  `json:"peak_memory_bytes"` // since it started; 0: it reports only its traffic
	DiskRate        float64 `json:"disk_write_bytes_per_s"`
	ReceiveRate     float64 `json:"received_bytes_per_s"`
	SendRate        float64 `json:"sent_bytes_per_s"`
}

// UsageBetween is ascending by node. It leaves out those that have not answered twice, or are seen to have restarted.
func UsageBetween(before, after map[int]control.Usage) (list []NodeUsage) {
	for _, id := range slices.Sorted(maps.Keys(after)) {
		a, answered := before[id]
		b := after[id]
		if !answered || b.UptimeMillis <= a.UptimeMillis || b.CPUMicros < a.CPUMicros || b.SentBytes < a.SentBytes {
			continue
		}
		seconds := float64(b.UptimeMillis-a.UptimeMillis) / 1000
		rate := func(from, to uint64) float64 { return float64(to-min(from, to)) / seconds }
		list = append(list, NodeUsage{id, rate(a.CPUMicros, b.CPUMicros) / 1e6, b.PeakMemoryBytes,
			rate(a.DiskWriteBytes, b.DiskWriteBytes), rate(a.ReceivedBytes, b.ReceivedBytes), rate(a.SentBytes, b.SentBytes)})
	}
	return list
}

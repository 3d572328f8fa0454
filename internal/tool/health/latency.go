package health

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Latencies has an entry for the ID of each node that answered.
type Latencies map[int]control.Latency

// AskLatencies queries the nodes that have just reported their vitals.
func AskLatencies(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, running VitalsByNode, timeout time.Duration) Latencies {
	return askRunning[control.Latency](ctx, conn, s, running, timeout, &control.GetLatency{})
}

// Of takes each percentile of a group's own requests as the (f+1)-th highest among its members, so that
// faulty ones cannot inflate it.
func (all Latencies) Of(g *directory.Group) control.Latency {
	var p50, p90, p99 []uint64
	for _, id := range g.Seats.Nodes {
		ofNode := all[id]
		x := ofNode.InGroup(g.ID)
		p50, p90, p99 = append(p50, x.P50Micros), append(p90, x.P90Micros), append(p99, x.P99Micros)
	}
	n := g.Seats.Size()
	return control.Latency{P50Micros: vouched(p50, n), P90Micros: vouched(p90, n), P99Micros: vouched(p99, n)}
}

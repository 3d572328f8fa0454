package live

import (
	"context"
	"fmt"

	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// replicaLayouts are the groups whose costs are compared. Zone a has the first primary.
var replicaLayouts = []struct {
	nodes  int
	zones  string
	killed []int
}{{4, "a,b,c,d", nil}, {6, "a,b,c", nil}, {6, "a,b,c", []int{0, 3}}}

// replicaCosts gives each layout a new cluster, so that all start with the same data.
func (s *show) replicaCosts(ctx context.Context) (figures string, _ error) {
	for _, l := range replicaLayouts {
		err := setup{binary: s.binary, nodes: l.nodes, flags: []string{"--zones", l.zones}}.run(ctx, func(c *testbed.Cluster) error {
			if err := c.Up(ctx); err != nil {
				return err
			}
			c.Kill(l.killed...)
			if _, err := c.Tagma(ctx, nil, "put", "ready", "again", "--timeout", "1m"); err != nil { // it waits for the view change
				return err
			}
			for _, load := range []struct {
				workload string
				callers  int
			}{{"put", 1}, {"put", 64}, {"get", 1}, {"get", 64}} {
				before := nodeCPUSeconds(c)
				// The keys are few, because the CPU time includes writing them for the gets.
				b, err := runBench(ctx, c, load.callers, s.time, "--workload", load.workload, "--keys", "100")
				if err != nil {
					return err
				}
				figures += fmt.Sprintf("replicas n=%d down=%d workload=%s callers=%d ops_per_s=%.0f p50_ms=%.2f p99_ms=%.2f node_cpu_us_per_op=%.0f\n",
					l.nodes, len(l.killed), load.workload, load.callers, b.Rate, b.P50, b.P99, 1e6*(nodeCPUSeconds(c)-before)/(b.Rate*s.time.Seconds()))
			}
			return nil
		})
		if err != nil {
			return figures, err
		}
	}
	return figures, nil
}

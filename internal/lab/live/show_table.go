package live

import (
	"context"
	"fmt"
	"time"

	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// table alternates between a keyspace and a table, so that both see the same disturbances. Each
// goes first in half of the rounds, because the store grows meanwhile.
func (s *show) table(ctx context.Context, c *testbed.Cluster) (figures string, _ error) {
	const rounds, callers = 6, 256
	if _, err := c.Tagma(ctx, nil, "table", "create", "bench"); err != nil {
		return "", err
	}
	var rates [2]float64
	targets := [2]string{"keyspace", "table"}
	for round := range rounds {
		for _, i := range []int{round % 2, 1 - round%2} {
			target := targets[i]
			b, err := runBench(ctx, c, callers, max(s.time/(2*rounds), time.Second), "--"+target, "bench")
			if err != nil {
				return figures, err
			}
			rates[i] += b.Rate
			figures += fmt.Sprintf("%s callers=%d puts_per_s=%.0f p50_ms=%.1f p99_ms=%.1f\n", target, callers, b.Rate, b.P50, b.P99)
		}
	}
	figures += fmt.Sprintf("table_over_keyspace=%.2f\n", rates[1]/rates[0])
	if s.profiles == "" {
		return figures, nil
	}
	return figures, profileDuring(ctx, c, s.profiles, "table", func(d time.Duration) error {
		_, err := runBench(ctx, c, callers, d, "--table", "bench")
		return err
	})
}

package main

import (
	"context"
	"fmt"
	"time"
)

// table alternates between a keyspace and a table, so that both see the same disturbances.
func (s *show) table(ctx context.Context, c *cluster) (figures string, _ error) {
	const rounds, callers = 3, 256
	if _, err := c.tagma(ctx, nil, "table", "create", "bench"); err != nil {
		return "", err
	}
	var rates [2]float64
	for range rounds {
		for i, target := range []string{"keyspace", "table"} {
			b, err := c.bench(ctx, callers, max(s.time/(2*rounds), time.Second), "--"+target, "bench")
			if err != nil {
				return figures, err
			}
			rates[i] += b.Rate
			figures += fmt.Sprintf("%s callers=%d puts_per_s=%.0f p50_ms=%.1f p99_ms=%.1f\n", target, callers, b.Rate, b.P50, b.P99)
		}
	}
	return figures + fmt.Sprintf("table_over_keyspace=%.2f\n", rates[1]/rates[0]), nil
}

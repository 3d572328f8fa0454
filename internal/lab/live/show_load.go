package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

func (s *show) steady(ctx context.Context, c *testbed.Cluster) (string, error) {
	b, err := runBench(ctx, c, 256, s.time)
	if err != nil {
		return "", err
	}
	changes, err := c.Metric(ctx, viewsLeft)
	verdicts, unknown := statusVerdicts(ctx, c)
	figures := fmt.Sprintf("steady time=%s view_changes=%.0f ops_per_s=%.0f p50_ms=%.1f p99_ms=%.1f max_ms=%.1f\n", s.time, changes, b.Rate, b.P50, b.P99, b.Max)
	return figures, cmp.Or(err, unknown, c.Require(changes == 0, "load alone changed the view"),
		c.Require(slices.Equal(verdicts, slices.Repeat([]string{"ok"}, s.nodes)), "status says %v", verdicts))
}

// activity is what a node has done since it started.
type activity struct {
	frames, cpu            float64
	bytes, writes, logSize int64
}

// activityOf includes the node's answers to earlier calls in bytes and writes.
func activityOf(ctx context.Context, p *testbed.Node) (a activity, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", p.Pid()))
	if err == nil {
		_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d", new(int64), &a.bytes, new(int64), &a.writes)
	}
	s, noState := p.State(ctx)
	frames, noMetrics := p.Metric(ctx, framesSent)
	a.frames, a.cpu, a.logSize = frames, cpuSeconds(p.Pid()), s.LogBytes
	return a, errors.Join(err, noState, noMetrics)
}

func (s *show) idle(ctx context.Context, c *testbed.Cluster) (figures string, err error) {
	for _, args := range [][]string{{"load", s.file}, {"put", "idle", "yes"}, {"get", "idle"}, {"del", "idle"}, {"status"}, {"get", "a", "--prefix", "--limit=1"}} {
		if _, err := c.Tagma(ctx, nil, args...); err != nil {
			return "", err
		}
	}
	async.Sleep(ctx, 15*time.Second) // for the last checkpoint and background writes
	before := make([]activity, len(c.Nodes))
	for id, p := range c.Nodes {
		if before[id], err = activityOf(ctx, p); err != nil {
			return "", err
		}
	}
	async.Sleep(ctx, s.time)
	for id, b := range before {
		a, err := activityOf(ctx, c.Nodes[id])
		now, noSample := sampleOf(ctx, c.Nodes[id])
		if err := errors.Join(err, noSample); err != nil {
			return figures, err
		}
		figures += fmt.Sprintf("idle node=%d time=%s frames=%.0f log_bytes_grown=%d bytes_written=%d writes=%d cpu_percent=%.2f rss_mib=%.0f\n",
			id, s.time, a.frames-b.frames, a.logSize-b.logSize, a.bytes-b.bytes, a.writes-b.writes, 100*(a.cpu-b.cpu)/s.time.Seconds(), now.memory)
	}
	return figures, nil
}

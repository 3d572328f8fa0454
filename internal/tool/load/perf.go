package load

import (
	"context"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// perfLoad is a load of etcdctl check perf.
type perfLoad struct {
	callers int
	rate    float64 // puts a second in all
}

var perfLoads = map[string]perfLoad{"s": {50, 150}, "m": {200, 1000}, "l": {500, 8000}, "xl": {1000, 15000}}

// PerfKeys is the prefix of the keys that Judge writes and deletes.
const PerfKeys = "tagma-check-perf/"

const (
	maxPerfRate = 10_000_000 // puts a second
	perfShare   = 0.9        // of the rate that must be reached
	perfSlowest = 500.0      // ms that a put may take
	perfSpread  = 100.0      // ms: the standard deviation of what puts take
)

// PerfOptions describe the load of check perf.
type PerfOptions struct {
	Size             string  // s, m, l or xl
	Puts             float64 // per second; unless it is 0, it replaces Size
	Keys, ValueBytes int
	Seconds          float64
}

// Perf returns the benchmark for a load. A rate gets the callers of the smallest size that reaches it.
func Perf(o PerfOptions) (*Bench, error) {
	l, ok := perfLoads[o.Size]
	if !ok {
		return nil, advice.Usage("choose s, m, l or xl", "unknown load %q", o.Size)
	} else if !(o.Puts >= 0 && o.Puts <= maxPerfRate) { // it may be NaN
		return nil, advice.Usage(fmt.Sprintf("give up to %d puts per second", maxPerfRate), "--puts is %v", o.Puts)
	}
	if o.Puts > 0 {
		l = perfLoad{perfLoads["xl"].callers, o.Puts}
		for _, size := range perfLoads {
			if size.rate >= o.Puts {
				l.callers = min(l.callers, size.callers)
			}
		}
	}
	b := &Bench{Workload: "put", Value: o.ValueBytes, Keys: o.Keys, Prefix: PerfKeys, Callers: l.callers, Rate: l.rate, Seconds: o.Seconds}
	return b, b.Check()
}

// PerfReport is what check perf prints with -w json.
type PerfReport struct {
	Format int         `json:"format"`
	Pass   bool        `json:"pass"`
	Checks []PerfCheck `json:"checks"`
	Bench  *Report     `json:"bench"`

	Nodes []health.NodeUsage `json:"nodes,omitempty"` // the caller of Judge asks them
}

// PerfCheck is one criterion of a PerfReport.
type PerfCheck struct {
	Pass bool   `json:"pass"`
	Text string `json:"text"`
}

// Judge runs a benchmark from Perf, deletes its keys, and compares the result with the limits.
func (b *Bench) Judge(ctx context.Context, c *client.Client, p Progress) (*PerfReport, error) {
	r, err := b.Run(ctx, c, nil, p)
	_, _, deleted := c.Delete(context.WithoutCancel(ctx), kv.DeleteRange{Interval: kv.Prefix([]byte(PerfKeys))})
	if err = errors.Join(err, deleted); err != nil {
		return nil, err
	}
	report := &PerfReport{Format: 1, Pass: true, Bench: r}
	judge := func(pass bool, format string, args ...any) {
		report.Checks = append(report.Checks, PerfCheck{pass, fmt.Sprintf(format, args...)})
		report.Pass = report.Pass && pass
	}
	judge(r.Rate >= perfShare*b.Rate, "throughput is %.0f puts/s (target %.0f)", r.Rate, b.Rate)
	judge(r.Max <= perfSlowest, "the slowest put took %.0f ms (limit %.0f ms)", r.Max, perfSlowest)
	judge(r.Spread <= perfSpread, "the standard deviation is %.0f ms (limit %.0f ms)", r.Spread, perfSpread)
	judge(r.Errors+r.Unknown == 0, "%d puts failed, %d have an unknown outcome", r.Errors, r.Unknown)
	return report, nil
}

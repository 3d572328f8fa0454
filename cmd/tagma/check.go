package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// perfLoad is a load of etcdctl check perf.
type perfLoad struct {
	callers int
	rate    float64 // puts a second in all
}

var perfLoads = map[string]perfLoad{"s": {50, 150}, "m": {200, 1000}, "l": {500, 8000}, "xl": {1000, 15000}}

const (
	perfKeys    = "tagma-check-perf/"
	perfShare   = 0.9   // of the rate that must be reached
	perfSlowest = 500.0 // ms that a put may take
	perfSpread  = 100.0 // ms: the standard deviation of what puts take
)

func (a *app) checkCmd() *cobra.Command {
	cmd := groupCmd("check", "Check the cluster's performance")
	cmd.AddCommand(a.checkPerfCmd())
	return cmd
}

func (a *app) checkPerfCmd() *cobra.Command {
	var load string
	b := &bench{workload: "put", value: 1024, keys: 10_000, prefix: perfKeys}
	cmd := &cobra.Command{
		Use:   "perf",
		Short: "Check write throughput and latency at a fixed load",
		Long: `Perf writes 1 KiB values for one minute, then deletes its keys. The loads are:

  s      150 puts/s from 50 callers
  m    1,000 puts/s from 200 callers
  l    8,000 puts/s from 500 callers
  xl  15,000 puts/s from 1,000 callers

The check passes if throughput reaches 90% of the target, no put takes over 500 ms,
and the standard deviation of latency is at most 100 ms. Otherwise it exits with 4.`,
		Example: `  tagma check perf
  tagma check perf --load m --seconds 10`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			l, ok := perfLoads[load]
			if !ok {
				return usage("choose s, m, l or xl", "unknown load %q", load)
			}
			b.callers, b.rate = l.callers, l.rate
			if err := b.check(); err != nil {
				return err
			}
			return a.with(func(c *client.Client) error { return a.checkPerf(cmd.Context(), c, b) })
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().StringVar(&load, "load", "s", "`size`: s, m, l or xl")
	cmd.Flags().Float64Var(&b.seconds, "seconds", 60, "duration in `seconds`")
	return cmd
}

// perfReport is what check perf prints with -w json.
type perfReport struct {
	Format int          `json:"format"`
	Pass   bool         `json:"pass"`
	Checks []perfCheck  `json:"checks"`
	Bench  *benchReport `json:"bench"`
}

type perfCheck struct {
	Pass bool   `json:"pass"`
	Text string `json:"text"`
}

func (a *app) checkPerf(ctx context.Context, c *client.Client, b *bench) error {
	r, err := b.run(ctx, c, nil, newProgress(a.err, "put", int64(b.seconds*1000)))
	_, _, deleted := c.Delete(context.WithoutCancel(ctx), kv.DeleteRange{Interval: kv.Prefix([]byte(perfKeys))})
	if err = errors.Join(err, deleted); err != nil {
		return err
	}
	report := perfReport{Format: 1, Pass: true, Bench: r}
	judge := func(pass bool, format string, args ...any) {
		report.Checks = append(report.Checks, perfCheck{pass, fmt.Sprintf(format, args...)})
		report.Pass = report.Pass && pass
	}
	judge(r.Rate >= perfShare*b.rate, "throughput is %.0f puts/s (target %.0f)", r.Rate, b.rate)
	judge(r.Max <= perfSlowest, "the slowest put took %.0f ms (limit %.0f ms)", r.Max, perfSlowest)
	judge(r.Spread <= perfSpread, "the standard deviation is %.0f ms (limit %.0f ms)", r.Spread, perfSpread)
	judge(r.Errors+r.Unknown == 0, "%d puts failed, %d have an unknown outcome", r.Errors, r.Unknown)
	if a.format == "json" {
		err = writeJSON(a.out, report)
	} else {
		err = a.printPerf(&report)
	}
	if err == nil && !report.Pass {
		err = errBad
	}
	return err
}

func (a *app) printPerf(r *perfReport) error {
	verdicts := map[bool]string{true: "PASS", false: "FAIL"}
	for _, c := range r.Checks {
		if err := printLine(a.out, "%s: %s", verdicts[c.Pass], c.Text); err != nil {
			return err
		}
	}
	return printLine(a.out, "%s", verdicts[r.Pass])
}

package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/demo"
	"github.com/tagma-db/tagma/internal/tool/load"
)

func (a *app) benchCmd() *cobra.Command {
	b := &load.Bench{Prefix: "bench/"}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure throughput and latency",
		Long: `Bench runs concurrent callers that share one client, as an application's goroutines
do. Without --rate, each caller starts an operation when its previous one returns.
With --rate, operations start on a schedule and latency includes queueing time.

Server CPU time is reported only for a local demo cluster.`,
		Example: `  tagma bench --callers 1
  tagma bench --callers 256 --seconds 10 --value 128 -w json
  tagma bench --workload mixed --callers 64 --rate 2000`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := b.Check(); err != nil {
				return err
			}
			pids := demo.PIDs(a.dir)
			return a.withStore(cmd.Context(), func(_ *client.Client, s store) error {
				bar := newProgress(a.err, "operation", int64(b.Seconds*1000))
				r, err := b.Run(cmd.Context(), s, pids, bar.add)
				bar.end()
				if err != nil {
					return err
				}
				return a.printBench(r)
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	f := cmd.Flags()
	f.StringVar(&b.Workload, "workload", "put", "put, get or mixed (half and half)")
	f.IntVar(&b.Callers, "callers", 16, "`number` of concurrent callers")
	f.Float64Var(&b.Seconds, "seconds", 10, "duration in `seconds`")
	f.IntVar(&b.Value, "value", 128, "value size in `bytes`")
	f.IntVar(&b.Keys, "keys", 10000, "`number` of keys")
	f.Float64Var(&b.Rate, "rate", 0, "total operations per second (0: unlimited)")
	return cmd
}

func (a *app) printBench(r *load.Report) error {
	if a.format == "json" {
		return writeJSON(a.out, r)
	}
	if r.LastError != "" {
		a.notice("some operations have failed, for example: %s", oneLine(r.LastError))
	}
	cpu := "unknown (no demo on this computer)"
	if r.CPU != nil {
		cpu = fmt.Sprintf("%.3f s", *r.CPU)
	}
	return printLine(a.out, "%d operations, %.0f/s\nmin %.2f ms, p50 %.2f ms, p99 %.2f ms, p99.9 %.2f ms, max %.2f ms\nerrors %d, unknown %d\nCPU of all servers per 1000 operations: %s",
		r.Ops, r.Rate, r.Min, r.P50, r.P99, r.P999, r.Max, r.Errors, r.Unknown, cpu)
}

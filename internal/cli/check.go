package cli

import (
	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/load"
)

func (a *app) checkCmd() *cobra.Command {
	cmd := groupCmd("check", "Check the cluster's performance")
	cmd.AddCommand(a.checkPerfCmd())
	return cmd
}

func (a *app) checkPerfCmd() *cobra.Command {
	var size string
	var seconds float64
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
			b, err := load.Perf(size, seconds)
			if err != nil {
				return err
			}
			return a.with(func(c *client.Client) error {
				bar := newProgress(a.err, "put", int64(seconds*1000))
				r, err := b.Judge(cmd.Context(), c, bar.add)
				bar.end()
				if err != nil {
					return err
				}
				return judged(r.Pass, a.printPerf(r))
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().StringVar(&size, "load", "s", "`size`: s, m, l or xl")
	cmd.Flags().Float64Var(&seconds, "seconds", 60, "duration in `seconds`")
	return cmd
}

func (a *app) printPerf(r *load.PerfReport) error {
	if a.format == "json" {
		return writeJSON(a.out, r)
	}
	verdicts := map[bool]string{true: "PASS", false: "FAIL"}
	for _, c := range r.Checks {
		if err := printLine(a.out, "%s: %s", verdicts[c.Pass], c.Text); err != nil {
			return err
		}
	}
	return printLine(a.out, "%s", verdicts[r.Pass])
}

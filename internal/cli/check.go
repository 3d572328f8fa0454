package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/internal/tool/load"
)

func (a *app) checkCmd() *cobra.Command {
	cmd := groupCmd("check", "Check the cluster's performance")
	cmd.AddCommand(a.checkPerfCmd())
	return cmd
}

func (a *app) checkPerfCmd() *cobra.Command {
	var o load.PerfOptions
	cmd := &cobra.Command{
		Use:   "perf",
		Short: "Check write throughput and latency at a fixed load, and report what the nodes used",
		Long: `Perf writes 1 KiB values for one minute, then deletes its keys. The loads are:

  s      150 puts/s from 50 callers
  m    1,000 puts/s from 200 callers
  l    8,000 puts/s from 500 callers
  xl  15,000 puts/s from 1,000 callers

The check passes if throughput reaches 90% of the target, no put takes over 500 ms,
and the standard deviation of latency is at most 100 ms. Otherwise it exits with 4.

--puts, --keys and --value-size describe a load of your own. The table shows what each
node says that it has used meanwhile, including for other clients. Its memory is the
peak since it started, and its traffic is without the headers of TLS, TCP and IP.`,
		Example: `  tagma check perf
  tagma check perf --load m --seconds 10
  tagma check perf --puts 5000 --keys 1000000 --value-size 128 --keyspace sizing`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			b, err := load.Perf(o)
			if err != nil {
				return err
			}
			return a.with(func(c *client.Client) error {
				before := a.askUsage(cmd.Context())
				bar := newProgress(a.err, "put", int64(o.Seconds*1000))
				r, err := b.Judge(cmd.Context(), c, bar.add)
				bar.end()
				if err != nil {
					return err
				}
				if len(before) > 0 {
					r.Nodes = health.UsageBetween(before, a.askUsage(cmd.Context()))
				}
				return judged(r.Pass, a.printPerf(r))
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().StringVar(&o.Size, "load", "s", "`size`: s, m, l or xl")
	cmd.Flags().Float64Var(&o.Puts, "puts", 0, "`number` of puts per second, in place of --load")
	cmd.Flags().IntVar(&o.Keys, "keys", 10_000, "`number` of keys")
	o.ValueBytes = 1024
	cmd.Flags().Var((*byteCount)(&o.ValueBytes), "value-size", valueSizeHelp)
	cmd.Flags().Float64Var(&o.Seconds, "seconds", 60, "duration in `seconds`")
	return cmd
}

// askUsage only warns of a failure, because the verdict does not depend on the nodes' figures.
func (a *app) askUsage(ctx context.Context) (counters map[int]control.Usage) {
	err := a.withConn("", func(conn *admin.Conn) error {
		s, _, err := conn.View(ctx)
		if err == nil {
			counters = health.AskUsage(ctx, conn, s, a.timeout)
		}
		return err
	})
	if err != nil {
		a.notice("warning: cannot ask the nodes what they use: %s", oneLine(err.Error()))
	} else if len(counters) == 0 {
		a.notice("warning: no node says what it uses")
	}
	return counters
}

// describeUsage returns text whose cells are separated by tabs.
func describeUsage(nodes []health.NodeUsage) *listing {
	var text listing
	text.line("NODE\tBUSY CORES\tPEAK MEMORY\tDISK WRITES\tRECEIVED\tSENT")
	for _, u := range nodes {
		process := "-\t-\t-"
		if u.PeakMemoryBytes > 0 {
			process = fmt.Sprintf("%.2f\t%s\t%s/s", u.Cores, health.Bytes(int64(u.PeakMemoryBytes)), health.Bytes(int64(u.DiskRate)))
		}
		text.line("%d\t%s\t%.1f Mbit/s\t%.1f Mbit/s", u.Node, process, u.ReceiveRate*8/1e6, u.SendRate*8/1e6)
	}
	return &text
}

func (a *app) printPerf(r *load.PerfReport) error {
	if a.format == "json" {
		return writeJSON(a.out, r)
	}
	if len(r.Nodes) > 0 {
		if err := a.printListing(describeUsage(r.Nodes), r); err != nil {
			return err
		}
	}
	verdicts := map[bool]string{true: "PASS", false: "FAIL"}
	for _, c := range r.Checks {
		if err := printLine(a.out, "%s: %s", verdicts[c.Pass], c.Text); err != nil {
			return err
		}
	}
	return printLine(a.out, "%s", verdicts[r.Pass])
}

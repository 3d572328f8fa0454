package live

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// show holds the settings of the short demonstrations, each of one property.
type show struct {
	binary, file  string
	profiles      string
	nodes, rounds int
	time          time.Duration
	byzantine     map[string]string // behaviour by node id
	kill          bool

	megabytes, value, changed int // of a restore
	keys                      int // that a scan passes
}

// scenario runs on a new cluster and returns its figures, also with a violation.
type scenario func(context.Context, *testbed.Cluster) (string, error)

func showCmd() *cobra.Command {
	s := &show{}
	root := &cobra.Command{Use: "show", Short: "Demonstrate one property of a real cluster and print its figures",
		Example: "  tagma-live show crash --rounds 5\n  tagma-live show records --nodes 7 --byzantine 2=lie --kill",
		Args:    cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	root.PersistentFlags().StringVar(&s.binary, "tagma", "bin/tagma", "the `binary` to test")
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.StringVar(&s.file, "file", "bin/records.jsonl", "`file` of records, as tagma dump writes them")
	flags.IntVar(&s.nodes, "nodes", 4, "`number` of nodes")
	flags.IntVar(&s.rounds, "rounds", 20, "`number` of kills")
	flags.DurationVar(&s.time, "time", time.Minute, "`duration` of the measurement")
	flags.StringToStringVar(&s.byzantine, "byzantine", nil, "`ID=BEHAVIOUR` of a faulty node")
	flags.StringVar(&s.profiles, "profiles", "", "`directory` for CPU profiles of the nodes, taken after the measurement")
	flags.BoolVar(&s.kill, "kill", false, "kill node 0, the first primary, halfway through")
	flags.IntVar(&s.megabytes, "megabytes", 100, "`number` of megabytes of random values")
	flags.IntVar(&s.value, "value", 1000, "`bytes` of each value")
	flags.IntVar(&s.changed, "changed", 1, "`percentage` of the keys that are overwritten after the backup")
	flags.IntVar(&s.keys, "keys", 200_000, "`number` of keys that each scan passes")
	add := func(name, short string, run func(context.Context) (string, error), uses ...string) {
		cmd := &cobra.Command{Use: name, Short: short, Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
			if s.rounds < 1 || s.time < time.Second {
				return errors.New("--rounds must be at least 1, and --time at least 1s")
			}
			figures, err := run(cmd.Context())
			_, printed := io.WriteString(cmd.OutOrStdout(), figures)
			return errors.Join(err, printed)
		}}
		for _, flag := range uses {
			cmd.Flags().AddFlag(flags.Lookup(flag))
		}
		root.AddCommand(cmd)
	}
	add("records", "Records pass through a faulty cluster unchanged, and status names the faulty nodes", s.records, "file", "nodes", "byzantine", "kill")
	add("crash", "kill -9 of all nodes under load loses nothing and causes no view timeout", s.on(s.crash), "rounds")
	add("primary", "Measure the outage after the primary is killed", s.primary, "rounds")
	add("idle", "Measure what an idle cluster sends, writes and uses", s.on(s.idle), "file", "time")
	add("steady", "Saturating load causes no view change", s.on(s.steady), "time")
	add("table", "Compare puts into a table with puts into a keyspace", s.on(s.table), "time", "profiles")
	add("zones", "Measure latency across four zones; distance causes no view change", s.zones, "time")
	add("replicas", "Measure what six replicas cost beside four, and with one of three zones down", s.replicaCosts, "time")
	add("restore", "Measure for how long a restore makes a keyspace unavailable", s.on(s.restore), "megabytes", "value", "changed", "profiles", "time")
	add("scans", "Measure a light client's latency beside another key's scans", s.on(s.scans), "keys", "time", "profiles")
	add("sync", "No write is acknowledged before it is synced (needs strace)", s.on(showSync))
	add("full", "A full disk refuses writes and recovers (needs root, for a tmpfs)", s.onDisk(1500<<20, fillDisk))
	return root
}

// on binds a scenario to a new cluster in a temporary directory.
func (s *show) on(run scenario) func(context.Context) (string, error) {
	return s.onDisk(0, run)
}

// onDisk is on with a tmpfs of a size, unless that is 0.
func (s *show) onDisk(bytes int64, run scenario) func(context.Context) (string, error) {
	return func(ctx context.Context) (figures string, err error) {
		err = setup{binary: s.binary, nodes: s.nodes, diskBytes: bytes, flags: []string{"--renewal=false"}}.run(ctx, func(c *testbed.Cluster) (err error) {
			figures, err = s.in(ctx, c, run)
			return err
		})
		return figures, err
	}
}

func (s *show) in(ctx context.Context, c *testbed.Cluster, run scenario) (string, error) {
	for name, behaviour := range s.byzantine {
		id, err := strconv.Atoi(name)
		if err != nil || id < 0 || id >= s.nodes {
			return "", fmt.Errorf("--byzantine: %q is not a node id from 0 to %d", name, s.nodes-1)
		}
		c.Nodes[id].Misbehave(behaviour)
	}
	if err := c.Up(ctx); err != nil {
		return "", err
	}
	return run(ctx, c)
}

// statusVerdicts returns what tagma status says of each replica.
func statusVerdicts(ctx context.Context, c *testbed.Cluster) (verdicts []string, err error) {
	var status struct {
		Groups [1]struct{ Replicas []struct{ Verdict string } }
	}
	out, exit := c.Tagma(ctx, nil, "status", "-w", "json") // it fails if any replica is faulty
	if err := json.Unmarshal(out, &status); err != nil {
		return nil, errors.Join(exit, err)
	}
	for _, r := range status.Groups[0].Replicas {
		verdicts = append(verdicts, r.Verdict)
	}
	return verdicts, nil
}

// benchmark is part of the report of tagma bench.
type benchmark struct {
	Rate float64 `json:"ops_per_s"`
	Min  float64 `json:"min_ms"`
	P50  float64 `json:"p50_ms"`
	P99  float64 `json:"p99_ms"`
	Max  float64 `json:"max_ms"`
}

func runBench(ctx context.Context, c *testbed.Cluster, callers int, d time.Duration, flags ...string) (b benchmark, err error) {
	// With slow disks the first put waits until view changes have raised the view timeout.
	out, err := c.Tagma(ctx, nil, append([]string{"bench", "--timeout", "1m", "--callers", fmt.Sprint(callers), "--seconds", fmt.Sprint(int(d.Seconds())), "-w", "json"}, flags...)...)
	if err == nil {
		err = json.Unmarshal(out, &b)
	}
	return b, err
}

package live

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const (
	scaleTable    = "items"
	maxScaleNodes = 256
	// quietTime is how long a settled cluster must stay so. A group under load reports 15 s after a move.
	quietTime   = 20 * time.Second
	logInterval = 10 * time.Second
)

// scale holds the settings that all commands on a growing cluster share.
type scale struct {
	binary, profiles string
	settle           time.Duration
	keep             bool
	founders         int      // nodes of the genesis
	settings         []string // NAME=VALUE
	reporter
}

func scaleCmd() *cobra.Command {
	s := &scale{founders: replicas}
	cmd := &cobra.Command{
		Use:   "scale",
		Short: "Test and measure a table on a cluster that grows",
		Long: `These commands start a cluster and a table with default flags, and add nodes as processes
on this machine. They log their progress to standard error and print lines of figures.

Exit code 4 means that a requirement does not hold, and the cluster's directory is kept.
A figure that misses its target does not affect the exit code.`,
		Example: "  tagma-live scale grow --nodes 8 --records 50000\n  tagma-live scale balance --nodes 16",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRun: func(cmd *cobra.Command, _ []string) {
			s.reporter = newReporter(cmd)
		},
	}
	f := cmd.PersistentFlags()
	f.StringVar(&s.binary, "tagma", "bin/tagma", "the `binary` to test")
	f.StringVar(&s.profiles, "profiles", "", "`directory` for CPU profiles of the nodes, taken after a measurement under the same load")
	f.DurationVar(&s.settle, "settle", 30*time.Minute, "`time` in which the cluster must come to rest after it has grown")
	f.StringArrayVar(&s.settings, "set", nil, "`NAME=VALUE` of a further cluster setting; may be repeated")
	f.BoolVar(&s.keep, "keep", false, "keep the cluster's directory, with the nodes' logs")
	cmd.AddCommand(growCmd(s), evenCmd(s), splitCmd(s), manyCmd(s))
	return cmd
}

func checkNodes(nodes int) error {
	if nodes < 2*replicas || nodes > maxScaleNodes {
		return fmt.Errorf("--nodes must be from %d to %d", 2*replicas, maxScaleNodes)
	}
	return nil
}

// elastic is a cluster that grows, with one table.
type elastic struct {
	*testbed.Cluster
	reporter
	options *scale
	client  *client.Client
	table   *client.Table

	logged time.Time
}

// on runs a test on a new cluster, of which the liar lies unless it is -1. Settings are NAME=VALUE.
func (s *scale) on(ctx context.Context, liar int, settings []string, test func(*elastic) error) error {
	flags := []string{"--renewal=false", "--group-size", fmt.Sprint(replicas)}
	if liar >= 0 { // it is convicted, and must keep its seats
		flags = append(flags, "--set", "remove-liars=off")
	}
	for _, setting := range slices.Concat(settings, s.settings) {
		flags = append(flags, "--set", setting)
	}
	return setup{binary: s.binary, keep: s.keep, nodes: s.founders, flags: flags}.run(ctx, func(c *testbed.Cluster) error {
		if liar >= 0 {
			c.Nodes[liar].Misbehave("lie")
		}
		return (&elastic{Cluster: c, reporter: s.reporter, options: s}).run(ctx, test)
	})
}

// run starts the nodes and creates the table for a test.
func (e *elastic) run(ctx context.Context, test func(*elastic) error) (err error) {
	e.began = time.Now()
	if err := e.Up(ctx); err != nil {
		return err
	}
	e.logf("the cluster is in %s", e.Dir)
	if _, err := e.Tagma(ctx, nil, "table", "create", scaleTable, "--timeout", "1m"); err != nil {
		return err
	}
	if e.client, err = client.Open(client.Options{Dir: e.Dir, Timeout: patience}); err != nil {
		return err
	}
	defer e.client.Close()
	if e.table, err = e.client.Table(ctx, scaleTable); err != nil {
		return err
	}
	return e.Blame(ctx, test(e))
}

// growTo adds and starts nodes with one command.
func (e *elastic) growTo(ctx context.Context, count int) error {
	host, _, err := net.SplitHostPort(e.Genesis.Nodes[0].Address)
	if err != nil {
		return err
	}
	// A node that was just killed would otherwise make the command refuse.
	args, first := []string{"node", "add", "--force", "--timeout", patience.String()}, len(e.Nodes)
	for id := first; id < count; id++ {
		args = append(args, "--address", e.Add(fmt.Sprintf("%s:%d", host, 7400+id)).Address)
	}
	if _, err := e.Tagma(ctx, nil, args...); err != nil {
		return err
	}
	e.logf("growing to %d nodes", count)
	return e.Start(e.All()[first:])
}

// spread is what tagma group ls says.
type spread struct {
	Settled bool
	Planner string
	Groups  []health.Placement
}

// byNode sums a figure of the groups over each node's seats.
func (s *spread) byNode(nodes int, figure func(health.Placement) float64) []float64 {
	sums := make([]float64, nodes)
	for _, g := range s.Groups {
		for _, id := range g.Nodes {
			sums[id] += figure(g)
		}
	}
	return sums
}

func groupBytes(g health.Placement) float64 { return float64(g.Bytes) }
func groupLoad(g health.Placement) float64  { return g.Load }

// measured reports whether enough members of every group have told its size.
func (s *spread) measured() bool {
	return !slices.ContainsFunc(s.Groups, func(g health.Placement) bool { return g.Bytes < 0 })
}

func sum(values []float64) (total float64) {
	for _, x := range values {
		total += x
	}
	return total
}

func maxOverMean(values []float64) float64 {
	if sum(values) <= 0 {
		return math.NaN()
	}
	return slices.Max(values) * float64(len(values)) / sum(values)
}

// observe asks for the groups, and logs them now and then.
func (e *elastic) observe(ctx context.Context) (s spread, err error) {
	if s, err = testbed.Query[spread](ctx, e.Cluster, "group", "ls", "--timeout", "1m"); err != nil || time.Since(e.logged) < logInterval {
		return s, errors.Join(err, e.Running())
	}
	e.logged = time.Now()
	changing, filled := 0, 0
	for _, g := range s.Groups {
		changing += min(len(g.Changes), 1)
		if g.Bytes > 4<<10 { // more than a shard without keys
			filled++
		}
	}
	shards, err := e.table.Shards(ctx)
	e.logf("%d groups, %d with data, %d changing; %d shards; max/mean %.2f of bytes, %.2f of load; %.0f s of CPU; %s", len(s.Groups), filled, changing, len(shards),
		maxOverMean(s.byNode(len(e.Nodes), groupBytes)), maxOverMean(s.byNode(len(e.Nodes), groupLoad)), sum(cpuByNode(e.Cluster)), s.Planner)
	return s, errors.Join(err, e.Running())
}

// cpuByNode returns the CPU seconds of each node's present process.
func cpuByNode(c *testbed.Cluster) (seconds []float64) {
	for _, p := range c.Nodes {
		seconds = append(seconds, cpuSeconds(p.Run.Pid()))
	}
	return seconds
}

// cpuSince returns what each node has used since a call of cpuByNode.
func (e *elastic) cpuSince(before []float64) []float64 {
	now := cpuByNode(e.Cluster)
	for id := range now {
		now[id] -= before[id]
	}
	return now
}

// rest waits until every node has a seat and nothing has changed for the time quiet. It returns
// the groups, and how long the changes took.
func (e *elastic) rest(ctx context.Context, quiet time.Duration) (spread, time.Duration, error) {
	for began, busy := time.Now(), time.Now(); ; {
		s, err := e.observe(ctx)
		switch {
		case err != nil:
			return s, 0, err
		case !s.Settled || slices.Contains(s.byNode(len(e.Nodes), func(health.Placement) float64 { return 1 }), 0):
			busy = time.Now()
		case time.Since(busy) >= quiet && s.measured():
			return s, busy.Sub(began), nil
		}
		if busy.Sub(began) > e.options.settle || time.Since(busy) > quiet+patience {
			return s, 0, e.Require(false, "the cluster has not come to rest in %v: %s", e.options.settle, s.Planner)
		}
		if !async.Sleep(ctx, e.pollInterval()) {
			return s, 0, ctx.Err()
		}
	}
}

// pollInterval grows with the cluster, because each poll connects to every node.
func (e *elastic) pollInterval() time.Duration {
	return time.Second + time.Duration(len(e.Nodes))*50*time.Millisecond
}

// profile saves the nodes' profiles while work runs, if that was asked for.
func (e *elastic) profile(ctx context.Context, name string, work func(time.Duration) error) error {
	if e.options.profiles == "" {
		return nil
	}
	return profileDuring(ctx, e.Cluster, e.options.profiles, name, work)
}

// profileDuring saves the nodes' profiles while work runs for the time that it is given.
func profileDuring(ctx context.Context, c *testbed.Cluster, dir, name string, work func(time.Duration) error) error {
	const during = 8 * time.Second
	worked := make(chan error, 1)
	go func() { worked <- work(during) }()
	return errors.Join(saveProfiles(ctx, c, dir, name, during), <-worked)
}

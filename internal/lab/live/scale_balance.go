package live

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// evenness measures how evenly the nodes share one table.
type evenness struct {
	nodes, items      int
	floor, shardBytes string
	exponents         []float64
	readers           int
	time, skewed      time.Duration
}

const itemBytes = 256

func evenCmd(s *scale) *cobra.Command {
	x := &evenness{}
	cmd := &cobra.Command{
		Use:   "balance",
		Short: "Measure how evenly the nodes share one table's CPU time, bytes and load",
		Long: `Balance fills a table with random values of 256 bytes, and grows the cluster to half of
--nodes and then to all of them. It measures:

  cpu    the busiest node's CPU time for each put, on four nodes and on half of --nodes,
         with one caller and with 64
  bytes  the fullest node's bytes over the mean
  load   the busiest node's requests over the mean, while --readers callers read keys
         with a Zipf distribution, once the cluster has come to rest or after --zipf-time`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if x.items < 1 || x.time < time.Second || x.readers < 1 || x.readers > maxCalls || slices.ContainsFunc(x.exponents, func(e float64) bool { return !(e >= 0) }) {
				return fmt.Errorf("--items must be positive, --time at least 1s, --readers from 1 to %d, and no --zipf negative", maxCalls)
			}
			if err := checkNodes(x.nodes); err != nil {
				return err
			}
			return s.on(cmd.Context(), -1, []string{"balance-floor=" + x.floor, "shard-bytes=" + x.shardBytes}, func(e *elastic) error { return x.run(cmd.Context(), e) })
		},
	}
	f := cmd.Flags()
	f.IntVar(&x.nodes, "nodes", 64, "`number` of nodes in the end")
	f.IntVar(&x.items, "items", 100_000, "`number` of keys")
	f.StringVar(&x.floor, "balance-floor", "16KiB", "the cluster's setting, a `size`")
	f.StringVar(&x.shardBytes, "shard-bytes", "8GiB", "the cluster's setting, a `size`")
	f.Float64SliceVar(&x.exponents, "zipf", []float64{0.8, 0.99}, "`exponents` of the distribution, one after the other")
	f.IntVar(&x.readers, "readers", 32, "`number` of callers that read")
	f.DurationVar(&x.time, "time", 10*time.Second, "`duration` of each measurement of CPU time")
	f.DurationVar(&x.skewed, "zipf-time", 10*time.Minute, "longest `duration` of the reads with each exponent")
	return cmd
}

func (x *evenness) run(ctx context.Context, e *elastic) error {
	if err := e.fill(ctx, x.items, itemBytes); err != nil {
		return err
	}
	for _, nodes := range slices.Compact([]int{replicas, x.nodes / 2, x.nodes}) {
		if err := x.measureBytes(ctx, e, nodes); err != nil {
			return err
		}
		for _, callers := range []int{1, 64} {
			if nodes == x.nodes {
				break
			}
			if err := x.measureCPU(ctx, e, callers); err != nil {
				return err
			}
		}
	}
	for _, exponent := range x.exponents {
		if err := x.measureLoad(ctx, e, exponent); err != nil {
			return err
		}
	}
	return nil
}

func (x *evenness) measureBytes(ctx context.Context, e *elastic, nodes int) error {
	quiet := 5 * time.Second
	if nodes > len(e.Nodes) {
		if err := e.growTo(ctx, nodes); err != nil {
			return err
		}
		quiet = quietTime
	}
	s, took, err := e.rest(ctx, quiet)
	if err != nil {
		return err
	}
	shards, err := e.table.Shards(ctx)
	bytes := s.byNode(nodes, groupBytes)
	return errors.Join(err, e.printf("bytes nodes=%d groups=%d shards=%d settled_s=%.0f mean_kib=%.0f max_over_mean=%.3f min_over_mean=%.3f", nodes, len(s.Groups), len(shards),
		took.Seconds(), sum(bytes)/float64(nodes)/1024, maxOverMean(bytes), slices.Min(bytes)*float64(nodes)/sum(bytes)))
}

// measureCPU counts all that the nodes do meanwhile, checkpoints and probes included.
func (x *evenness) measureCPU(ctx context.Context, e *elastic, callers int) error {
	write := func(d time.Duration) (int, error) {
		end := time.Now().Add(d)
		return closedLoop(ctx, callers, func(int) bool { return time.Now().Before(end) }, func(int) error { return e.putItem(ctx, rand.IntN(x.items), itemBytes) })
	}
	if _, err := write(x.time / 5); err != nil { // opens the links and the sessions
		return err
	}
	before := cpuByNode(e.Cluster)
	writes, err := write(x.time)
	if err != nil {
		return err
	}
	used := e.cpuSince(before)
	return errors.Join(e.printf("cpu nodes=%d callers=%d puts_per_s=%.0f busiest_us_per_put=%.0f mean_us_per_put=%.0f", len(used), callers, float64(writes)/x.time.Seconds(),
		1e6*slices.Max(used)/float64(writes), 1e6*sum(used)/float64(len(used)*writes)),
		e.profile(ctx, fmt.Sprintf("cpu-%d-%d", len(used), callers), func(d time.Duration) error { _, err := write(d); return err }))
}

func (x *evenness) measureLoad(ctx context.Context, e *elastic, exponent float64) error {
	z := newZipf(x.items, exponent)
	before, err := x.requestsByNode(ctx, e, z)
	if err != nil {
		return err
	}
	stop := x.read(ctx, e, z)
	began := time.Now()
	s, rested, err := x.adapt(ctx, e)
	reads, failure := stop()
	if err = errors.Join(failure, err); err != nil {
		return err
	}
	took := time.Since(began).Seconds()
	after, err := x.requestsByNode(ctx, e, z)
	if err != nil {
		return err
	}
	return e.printf("load nodes=%d zipf=%g hottest_key_percent=%.1f reads_per_s=%.0f seconds=%.0f at_rest=%t shards=%d before=%.3f max_over_mean=%.3f reported=%.3f bytes_max_over_mean=%.3f",
		x.nodes, exponent, 100*z[0], float64(reads)/took, took, rested, len(e.table.Keyspaces()), maxOverMean(before), maxOverMean(after),
		maxOverMean(s.byNode(x.nodes, groupLoad)), maxOverMean(s.byNode(x.nodes, groupBytes)))
}

// read starts the readers. Each waits for its answer, because a fixed rate above what the host can serve
// would only fill queues. The returned function ends them, and returns their reads or the first failure.
func (x *evenness) read(ctx context.Context, e *elastic, z zipf) (stop func() (int, error)) {
	reading, end := context.WithCancel(ctx)
	var readers sync.WaitGroup
	var reads int
	var failure error
	readers.Go(func() {
		reads, failure = closedLoop(ctx, x.readers, func(int) bool { return reading.Err() == nil }, func(int) error {
			key := itemKey(z.item(rand.Float64()))
			_, found, err := e.table.Get(ctx, key)
			if err == nil && !found {
				err = fmt.Errorf("key %s is lost", key)
			}
			return err
		})
	})
	return func() (int, error) {
		end()
		readers.Wait()
		return reads, failure
	}
}

// adapt waits until the cluster has been at rest for longer than it takes to notice a load.
func (x *evenness) adapt(ctx context.Context, e *elastic) (s spread, rested bool, err error) {
	for began, busy := time.Now(), time.Now(); ; {
		if s, err = e.observe(ctx); err != nil {
			return s, false, err
		}
		if !s.Settled {
			busy = time.Now()
		}
		if rested = time.Since(busy) > 4*quietTime; rested || time.Since(began) > x.skewed || !async.Sleep(ctx, e.pollInterval()) {
			return s, rested, ctx.Err()
		}
	}
}

// requestsByNode returns each node's share of the requests, from where the keys are. Unlike the
// load that the nodes report, it neither lags nor relies on their own accounting.
func (x *evenness) requestsByNode(ctx context.Context, e *elastic, z zipf) ([]float64, error) {
	if _, err := e.table.Shards(ctx); err != nil {
		return nil, err
	}
	keyspaces, shares, previous := e.table.Keyspaces(), map[string]float64{}, 0.0
	for n, cumulative := range z {
		shares[keyspaces[e.table.ShardOf(itemKey(n))]] += cumulative - previous
		previous = cumulative
	}
	type shard struct {
		Name  string
		Nodes []int
	}
	table, err := testbed.Query[struct{ Placement []shard }](ctx, e.Cluster, "table", "describe", scaleTable, "--timeout", "1m")
	if err != nil {
		return nil, err
	}
	var s spread
	for _, x := range table.Placement {
		s.Groups = append(s.Groups, health.Placement{Nodes: x.Nodes, Share: shares[x.Name]})
		delete(shares, x.Name)
	}
	if len(shares) > 0 { // a shard has split in between
		return x.requestsByNode(ctx, e, z)
	}
	return s.byNode(len(e.Nodes), func(g health.Placement) float64 { return g.Share }), nil
}

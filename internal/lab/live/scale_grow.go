package live

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

const (
	growLiar     = 2
	killInterval = 30 * time.Second
)

// growth loads records into a table while the cluster grows under faults.
type growth struct {
	file              string
	nodes, records    int
	floor, shardBytes string
	viewTimeout, slow time.Duration

	kills int
}

func growCmd(s *scale) *cobra.Command {
	x := &growth{}
	cmd := &cobra.Command{
		Use:   "grow",
		Short: "Load real records into a table while the cluster grows, with a liar and kills",
		Long: `Grow runs tagma load, and doubles the cluster several times meanwhile. The first eighth of
the records takes the time --slow, and the rest follows as fast as the cluster takes it.
Node 2 lies. Every 30 seconds until the load ends, a node is killed and restarted, if
possible one whose group is splitting a shard, moving one or changing its members.
Callers increment counters in the same table, and a watch follows all of it.

It requires that the table splits and reaches every node without a command, that tagma dump
returns the input, that each increment counts once, that the watch reports each change
once, and that all replicas but the liar's are healthy in the end.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if x.slow < 10*time.Second || x.slow > 24*time.Hour {
				return errors.New("--slow must be from 10s to 24h")
			}
			records, err := firstLines(x.file, x.records)
			if err = cmp.Or(checkNodes(x.nodes), err); err != nil {
				return err
			}
			return s.on(cmd.Context(), growLiar, []string{"balance-floor=" + x.floor, "shard-bytes=" + x.shardBytes, "view-timeout=" + x.viewTimeout.String()}, func(e *elastic) error {
				return x.run(cmd.Context(), e, records)
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&x.file, "file", "bin/fields.jsonl", "`file` of records, as tagma dump writes them")
	f.IntVar(&x.records, "records", 1_000_000, "`number` of records to take from it")
	f.IntVar(&x.nodes, "nodes", 32, "`number` of nodes in the end")
	f.DurationVar(&x.slow, "slow", 6*time.Minute, "`duration` of the first eighth of the load")
	f.DurationVar(&x.viewTimeout, "view-timeout", 2*time.Second, "the cluster's setting, a `duration`; the nodes share this machine's CPUs")
	f.StringVar(&x.floor, "balance-floor", "512KiB", "the cluster's setting, a `size`")
	f.StringVar(&x.shardBytes, "shard-bytes", "16MiB", "the cluster's setting, a `size`")
	return cmd
}

func firstLines(path string, count int) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w; write it with `scripts/records.sh fields`", err)
	}
	size, found := 0, 0
	for line := range bytes.Lines(text) {
		size, found = size+len(line), found+1
		if found == count {
			return text[:size], nil
		}
	}
	return nil, fmt.Errorf("--records must be from 1 to the %d that %s has", found, path)
}

func (x *growth) run(ctx context.Context, e *elastic, records []byte) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	roots := len(e.table.Keyspaces())
	w := watchTable(ctx, e.table)
	counters := startCounters(ctx, e.table)
	began := time.Now()
	if err := x.load(ctx, e, records); err != nil {
		return err
	}
	loaded := time.Since(began)
	e.logf("the load has ended")
	s, settled, err := e.rest(ctx, quietTime)
	if err != nil {
		return err
	}
	increments, unknown, err := counters.finish(ctx)
	if err != nil {
		return err
	}
	began = time.Now()
	dump, err := e.Tagma(ctx, nil, "dump", "--table", scaleTable, "--timeout", patience.String())
	if err != nil {
		return err
	}
	dumped := time.Since(began)
	shards, err := e.table.Shards(ctx)
	if err != nil {
		return err
	}
	watched := w.finish(ctx, records, increments+counterKeys)
	wrong := e.AwaitHealth(ctx, growLiar)
	if ctx.Err() != nil { // the last two checks were cut short
		return ctx.Err()
	}
	stored := s.byNode(x.nodes, groupBytes)
	correct := slices.Delete(slices.Clone(stored), growLiar, growLiar+1) // the liar is convicted, and gets no new seat
	var violated findings
	violated.unless(bytes.Equal(dump, records), "the dump differs from the input")
	violated.unless(watched == nil, "%v", watched)
	violated.unless(increments > 0 && x.kills > 0, "the run was too short for an increment and a kill")
	violated.unless(len(shards) > roots, "the table has not split")
	violated.unless(slices.Min(correct) >= sum(stored)/float64(2*x.nodes), "a correct node stores less than half of the mean")
	violated.unless(wrong == nil, "not healthy: %v", wrong)
	violated.unless(slices.Equal(e.client.Suspects(), []int{growLiar}), "the client suspects nodes %v, not only the liar", e.client.Suspects())
	return errors.Join(violated.of(e.Cluster, "grow"), e.printf(
		"grow records=%d nodes=%d kills=%d load_s=%.0f settled_s=%.0f dump_s=%.0f shards=%d->%d identical=%t increments=%d unknown=%d events=%d suspects=%v bytes_max_over_mean=%.2f",
		x.records, x.nodes, x.kills, loaded.Seconds(), settled.Seconds(), dumped.Seconds(), roots, len(shards), bytes.Equal(dump, records),
		increments, unknown, w.events.Load(), e.client.Suspects(), maxOverMean(stored)))
}

// doublings returns the sizes by which a cluster grows from four nodes.
func doublings(nodes int) (sizes []int) {
	for size := 2 * replicas; size < nodes; size *= 2 {
		sizes = append(sizes, size)
	}
	return append(sizes, nodes)
}

// input returns the records. Their first eighth trickles for the time x.slow, so that the table
// is written to in every stage of its growth; the rest follows as fast as it is read.
func (x *growth) input(ctx context.Context, records []byte) io.Reader {
	var parts []io.Reader
	slow, steps, began := records[:len(records)/8], int(x.slow/time.Second), time.Now()
	for i := range steps {
		parts = append(parts, bytes.NewReader(slow[len(slow)*i/steps:len(slow)*(i+1)/steps]),
			trigger(func() { async.Sleep(ctx, time.Until(began.Add(time.Duration(i+1)*time.Second))) }))
	}
	return io.MultiReader(append(parts, bytes.NewReader(records[len(slow):]))...)
}

// load adds and kills nodes while tagma load runs. All nodes have joined after a third of x.slow.
func (x *growth) load(ctx context.Context, e *elastic, records []byte) error {
	sizes := doublings(x.nodes)
	grow, ended := make(chan int, len(sizes)), make(chan error, 1)
	for _, size := range sizes {
		defer time.AfterFunc(x.slow/3*time.Duration(size)/time.Duration(x.nodes), func() { grow <- size }).Stop()
	}
	go func() {
		_, err := e.Tagma(ctx, x.input(ctx, records), "load", "-", "--table", scaleTable, "--timeout", patience.String())
		ended <- err
	}()
	for kill := time.After(killInterval / 3); ; {
		select {
		case err := <-ended:
			return cmp.Or(err, e.Require(len(e.Nodes) == x.nodes, "the load has ended before the cluster has grown; raise --slow"))
		case size := <-grow:
			if err := e.growTo(ctx, size); err != nil {
				return err
			}
		case <-kill:
			if err := x.kill(ctx, e); err != nil {
				return err
			}
			kill = time.After(killInterval - testbed.DownTime)
		}
	}
}

func (x *growth) kill(ctx context.Context, e *elastic) error {
	s, err := e.observe(ctx)
	if err != nil {
		return err
	}
	id, during := rand.IntN(len(e.Nodes)), []string(nil)
	for _, i := range rand.Perm(len(s.Groups)) {
		if g := s.Groups[i]; len(g.Changes) > 0 {
			id, during = g.Nodes[rand.IntN(len(g.Nodes))], g.Changes
		}
	}
	e.logf("%.0f MiB are stored; node %d is killed %q", sum(s.byNode(len(e.Nodes), groupBytes))/replicas/(1<<20), id, during)
	x.kills++
	return e.Restart(ctx, id, testbed.DownTime)
}

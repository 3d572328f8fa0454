package live

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

// manyNodes runs a large cluster with default settings.
type manyNodes struct {
	nodes, joiners int
	time           time.Duration
}

func manyCmd(s *scale) *cobra.Command {
	x := &manyNodes{}
	cmd := &cobra.Command{
		Use:   "nodes",
		Short: "Grow to many nodes, use them all, and measure what an idle one costs",
		Long: `Nodes writes to eight keyspaces for each node that the cluster will have, adds the
--joiners with one command, and writes to them again. It then adds a client, which must read both values
from all keyspaces. At last it measures each node's memory and CPU time without load.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if x.time < time.Second {
				return errors.New("--time must be at least 1s")
			}
			if err := checkNodes(x.nodes); err != nil {
				return err
			}
			if s.founders = x.nodes - x.joiners; x.joiners < 1 || s.founders < replicas {
				return fmt.Errorf("--joiners must be from 1 to %d", x.nodes-replicas)
			}
			return s.on(cmd.Context(), -1, nil, func(e *elastic) error { return x.run(cmd.Context(), e) })
		},
	}
	cmd.Flags().IntVar(&x.nodes, "nodes", 128, "`number` of nodes")
	cmd.Flags().IntVar(&x.joiners, "joiners", 1, "`number` of those nodes that join the running cluster")
	cmd.Flags().DurationVar(&x.time, "time", 30*time.Second, "`duration` of the idle measurement")
	return cmd
}

// eachKeyspace calls use for all keyspaces, with a value that differs by keyspace and key.
func (x *manyNodes) eachKeyspace(ctx context.Context, c *client.Client, key string, use func(context.Context, *client.Client, kv.Put) error) error {
	_, err := closedLoop(ctx, 16, func(n int) bool { return n < 8*x.nodes }, func(n int) error {
		value := sha256.Sum256(fmt.Append(nil, key, n))
		if err := use(ctx, c.Keyspace(fmt.Sprint("many-", n)), kv.Put{Key: []byte(key), Value: value[:]}); err != nil {
			return fmt.Errorf("keyspace many-%d: %w", n, err)
		}
		return nil
	})
	return err
}

func writePair(ctx context.Context, c *client.Client, put kv.Put) error {
	_, _, err := c.Put(ctx, put)
	return err
}

func checkPair(ctx context.Context, c *client.Client, want kv.Put) error {
	pair, _, err := c.Get(ctx, want.Key)
	if err == nil && (!bytes.Equal(pair.Value, want.Value) || pair.Version != 1) {
		err = fmt.Errorf("key %s has version %d and the value %x, not %x", want.Key, pair.Version, pair.Value, want.Value)
	}
	return err
}

func (x *manyNodes) run(ctx context.Context, e *elastic) error {
	if err := x.eachKeyspace(ctx, e.client, "before", writePair); err != nil {
		return err
	}
	if err := e.growTo(ctx, x.nodes); err != nil {
		return err
	}
	s, grown, err := e.rest(ctx, 0)
	if err != nil {
		return err
	}
	if err := x.eachKeyspace(ctx, e.client, "after", writePair); err != nil {
		return err
	}
	added, err := x.readAsNewClient(ctx, e)
	if err != nil {
		return err
	}
	if err := e.printf("nodes nodes=%d groups=%d settled_s=%.0f keyspaces=%d read_back=true client_add_s=%.1f", x.nodes, len(s.Groups), grown.Seconds(), 8*x.nodes, added.Seconds()); err != nil {
		return err
	}
	return x.measureIdle(ctx, e)
}

// readAsNewClient returns how long all groups took to confirm the client.
func (x *manyNodes) readAsNewClient(ctx context.Context, e *elastic) (time.Duration, error) {
	dir, began := filepath.Join(e.Dir, "added"), time.Now()
	if _, err := e.Tagma(ctx, nil, "client", "add", "--out", dir, "--wait", "--timeout", patience.String()); err != nil {
		return 0, err
	}
	took := time.Since(began)
	c, err := client.Open(client.Options{Dir: dir, Timeout: patience})
	if err != nil {
		return 0, err
	}
	defer c.Close()
	return took, errors.Join(x.eachKeyspace(ctx, c, "before", checkPair), x.eachKeyspace(ctx, c, "after", checkPair))
}

func (x *manyNodes) measureIdle(ctx context.Context, e *elastic) error {
	e.client.Close()
	async.Sleep(ctx, 15*time.Second) // for the last checkpoints and background writes
	before := cpuByNode(e.Cluster)
	async.Sleep(ctx, x.time)
	percent := e.cpuSince(before)
	var resident, own []float64
	for id, p := range e.Nodes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid()))
		if err != nil {
			return err
		}
		percent[id] *= 100 / x.time.Seconds()
		resident, own = append(resident, statusMiB(string(status), "VmRSS:")), append(own, statusMiB(string(status), "RssAnon:"))
	}
	summary := func(name string, values []float64) string {
		slices.Sort(values)
		return fmt.Sprintf("%[1]s_median=%.2[2]f %[1]s_max=%.2[3]f", name, values[len(values)/2], slices.Max(values))
	}
	return errors.Join(ctx.Err(), e.Running(),
		e.printf("idle nodes=%d %s %s %s", x.nodes, summary("cpu_percent", percent), summary("rss_mib", resident), summary("private_mib", own)),
		e.profile(ctx, "idle", func(time.Duration) error { return nil }))
}

// statusMiB returns a size from /proc/PID/status, or 0 if it is missing.
func statusMiB(status, field string) (size float64) {
	_, rest, _ := strings.Cut(status, field)
	_, _ = fmt.Sscan(rest, &size) // it stays 0
	return size / 1024
}

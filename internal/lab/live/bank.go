package live

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

const bankTable = "bank"

// bank holds the settings that the commands on transactions across shards share.
type bank struct {
	binary string
	keep   bool
	reporter
}

func bankCmd() *cobra.Command {
	b := &bank{}
	cmd := &cobra.Command{
		Use:   "bank",
		Short: "Test and measure transactions across shards",
		Long: `These commands transfer between the accounts of a table whose shards lie in several groups of
four. The nodes are processes on this machine. The commands log their progress to standard
error and print lines of figures.

Exit code 4 means that a requirement does not hold, and the cluster's directory is kept.
A figure that misses its target does not affect the exit code.`,
		Example: "  tagma-live bank run\n  tagma-live bank bench --phases latency,throughput",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRun: func(cmd *cobra.Command, _ []string) {
			b.reporter = newReporter(cmd)
		},
	}
	cmd.PersistentFlags().StringVar(&b.binary, "tagma", "bin/tagma", "the `binary` to test")
	cmd.PersistentFlags().BoolVar(&b.keep, "keep", false, "keep the cluster's directory, with the nodes' logs")
	cmd.AddCommand(bankRunCmd(b), bankRestoreCmd(b), bankBenchCmd(b), bankFairnessCmd(b))
	return cmd
}

// on runs a test on a new cluster in groups of four, whose nodes have not started.
func (b *bank) on(ctx context.Context, s setup, test func(*testbed.Cluster) error) error {
	s.binary, s.keep, s.flags = cmp.Or(s.binary, b.binary), b.keep, append(s.flags, "--group-size", fmt.Sprint(replicas))
	return s.run(ctx, func(c *testbed.Cluster) error {
		if b.keep {
			b.logf("the cluster is in %s", c.Dir)
		}
		return c.Blame(ctx, test(c))
	})
}

// bankClient is a connection with the table open.
type bankClient struct {
	*client.Client
	table *client.Table
}

func openBank(ctx context.Context, o client.Options) (bankClient, error) {
	c, err := client.Open(o)
	if err != nil {
		return bankClient{}, err
	}
	t, err := c.Table(ctx, bankTable)
	if err != nil {
		c.Close()
	}
	return bankClient{c, t}, err
}

func createBank(ctx context.Context, dir string, layout client.TableLayout) (bankClient, error) {
	c, err := client.Open(client.Options{Dir: dir, Timeout: patience})
	if err != nil {
		return bankClient{}, err
	}
	t, err := c.CreateTable(ctx, bankTable, client.TableOptions{TableLayout: layout})
	if err != nil {
		c.Close()
	}
	return bankClient{c, t}, err
}

// hostileDir is that of the second client key.
func hostileDir(c *testbed.Cluster) string { return filepath.Join(c.Dir, "client-1") }

// awaitUnlocked returns once every shard has been without write locks on some keys.
func (c bankClient) awaitUnlocked(ctx context.Context, keys kv.Interval) error {
	shards, err := c.table.Shards(ctx)
	if err != nil {
		return err
	}
	_, err = closedLoop(ctx, len(shards), func(n int) bool { return n < len(shards) }, func(n int) error {
		_, err := c.Keyspace(shards[n].Keyspace).Execute(ctx, kv.Barrier{Keys: keys})
		return err
	})
	return err
}

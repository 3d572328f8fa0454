package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// compaction is what the command was told.
type compaction struct {
	revision          int64
	current, physical bool
}

func (a *app) compactionCmd() *cobra.Command {
	var x compaction
	cmd := &cobra.Command{
		Use:   "compaction (REVISION | --current)",
		Short: "Compact the history before a revision",
		Long: `Compaction makes older revisions unreadable at once, also for watches, and the nodes then
delete them in the background. Each shard of a table has its own revisions, so --table
needs --current; tagma table compact can keep some of a table's history.

A compaction keeps the deletions of its own revision for watchers. If the current revision has
deleted keys, --current therefore skips one revision and compacts to that, which frees their space.
It skips none while tagma import etcd --follow copies changes into the keyspace.`,
		Example: `  tagma compaction 1042
  tagma compaction --current --physical
  tagma compaction --current --table orders`,
		Args: func(cmd *cobra.Command, given []string) (err error) {
			if x.current && len(given) == 0 {
				return nil
			}
			if err = args(1, 1, "a revision or --current")(cmd, given); err == nil {
				x.revision, err = parseRevision(given[0])
			}
			return err
		},
		RunE: func(cmd *cobra.Command, given []string) error {
			x.current = len(given) == 0 // a revision overrides TAGMA_CURRENT
			return a.with(func(c *client.Client) error {
				if x.current && a.table != "" {
					return a.compactTable(cmd.Context(), c, x)
				}
				return a.compactKeyspace(cmd.Context(), c, x)
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().BoolVar(&x.current, "current", false, "compact all history before the current revision")
	cmd.Flags().BoolVar(&x.physical, "physical", false, "wait until the history is deleted and no longer counts against the quota")
	return cmd
}

func (a *app) compactKeyspace(ctx context.Context, c *client.Client, x compaction) error {
	var result kv.Result
	var err error
	if x.current {
		x.revision, err = c.ControlPlane().CompactAll(ctx)
		result.Revision = x.revision
	} else {
		result, err = c.Execute(ctx, kv.Compact{Revision: x.revision})
	}
	if err == nil && x.physical {
		err = c.AwaitCompaction(ctx)
	}
	if err != nil {
		return err
	}
	return a.tell(&jsonDone{a.header(c, result.Revision)}, "compacted revision %d", x.revision)
}

func (a *app) compactTable(ctx context.Context, c *client.Client, x compaction) error {
	t, err := c.Table(ctx, string(a.table))
	if err != nil {
		return a.suggestKeyspace(ctx, err, string(a.table))
	}
	err = t.Compact(ctx, 0)
	if err == nil && x.physical {
		err = t.AwaitCompaction(ctx)
	}
	if err != nil {
		return err
	}
	return a.tell(&jsonDone{a.header(c, 0)}, "compacted table %s", a.table)
}

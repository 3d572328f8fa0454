package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

type jsonDefrag struct {
	Bytes      int64                      `json:"bytes"`
	DiskBytes  int64                      `json:"disk_bytes"`
	Unfinished []control.UnfinishedDefrag `json:"unfinished,omitempty"`
}

// defragWarnings continue "node 2 at HOST:PORT".
var defragWarnings = map[control.DefragCause]string{
	control.DefragUnanswered: "does not answer, and may have missed the request; repeat this command when it is back",
	control.DefragBehind:     "is behind the others, and may miss the request; repeat this command when `tagma status` shows it as ok",
	control.DefragRunning:    "is still defragmenting",
	control.DefragStarved:    "lacks the free space to defragment; free some on its disk, and repeat this command",
}

func (a *app) defragCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "defrag",
		Short: "Return the disk space of compacted history",
		Long: `Have every replica rewrite the keyspace or table without its compacted history, and return
the space to the file system. It keeps serving meanwhile. Compact first: history
that is not compacted stays. If authentication is enabled, this needs the root role.

A warning names each node that has not finished, and the exit code is still 0. A node needs
free space of at most 1.25 times the remaining data, plus 32 MiB. It rewrites a large keyspace
in parts, for which a few GiB are enough. It first waits for any backup or replica that is
copying an older checkpoint from it, and for up to five minutes after that copy.

A compaction keeps the deletions of its own revision for watchers. If a keyspace is at its quota
and compacted to such a revision, which is its current one, defrag compacts past that.`,
		Example: `  tagma compaction --current
  tagma defrag
  tagma defrag --table orders`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(func(c *client.Client) error {
				u, unfinished, err := a.defragment(cmd.Context(), c)
				if err != nil {
					return err
				}
				for _, x := range unfinished {
					a.warn(cmd, fmt.Sprintf("node %d at %s %s", x.Node, x.Address, a.forThisCluster(defragWarnings[x.Cause])))
				}
				where := "on each replica's disk"
				if a.table != "" {
					where = "on disk for one replica of each shard"
				}
				return a.tell(&jsonDefrag{u.Bytes, u.DiskBytes, unfinished}, "defragmented: %d bytes in use, %d bytes %s", u.Bytes, u.DiskBytes, where)
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	return cmd
}

func (a *app) defragment(ctx context.Context, c *client.Client) (client.Usage, []control.UnfinishedDefrag, error) {
	plane := c.ControlPlane()
	if a.table != "" {
		t, err := c.Table(ctx, string(a.table))
		if err != nil {
			return client.Usage{}, nil, a.suggestKeyspace(ctx, err, string(a.table))
		}
		_, _ = fmt.Fprintf(a.err, "defragmenting table %q\n", string(a.table))
		return plane.DefragmentTable(ctx, t)
	}
	_, _ = fmt.Fprintf(a.err, "defragmenting keyspace %q\n", a.keyspace)
	unfinished, err := plane.Defragment(ctx)
	if err != nil {
		return client.Usage{}, nil, err
	}
	u, err := c.Usage(ctx)
	return u, unfinished, err
}

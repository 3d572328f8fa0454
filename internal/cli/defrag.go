package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/server/plumbing"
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
		Long: `Have every replica rewrite the keyspace without its compacted history, and return the
space to the file system. The keyspace keeps serving meanwhile. Compact first: history
that is not compacted stays. If authentication is enabled, this needs the root role.

A warning names each node that has not finished, and the exit code is still 0. A node needs
free space of at most 1.25 times the remaining data, plus 32 MiB. It rewrites a large keyspace
in parts, for which a few GiB are enough. It first waits for any backup or replica that is
copying an older checkpoint from it, and for up to five minutes after that copy.

A compaction keeps the events of its own revision for watchers, so the keys that this revision
has deleted keep part of their space. To free it, write any key before you compact.`,
		Example: `  tagma compaction --current
  tagma defrag`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(func(c *client.Client) error {
				_, _ = fmt.Fprintf(a.err, "defragmenting keyspace %q\n", a.keyspace)
				unfinished, err := plumbing.ControlPlane{Client: c}.Defragment(cmd.Context())
				if err != nil {
					return err
				}
				u, err := c.Usage(cmd.Context())
				if err != nil {
					return err
				}
				for _, x := range unfinished {
					a.warn(cmd, fmt.Sprintf("node %d at %s %s", x.Node, x.Address, a.forThisCluster(defragWarnings[x.Cause])))
				}
				return a.tell(&jsonDefrag{u.Bytes, u.DiskBytes, unfinished}, "defragmented: %d bytes in use, %d bytes on each replica's disk", u.Bytes, u.DiskBytes)
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	return cmd
}

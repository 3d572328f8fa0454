package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
)

type jsonDefrag struct {
	Bytes     int64 `json:"bytes"`
	DiskBytes int64 `json:"disk_bytes"`
}

func (a *app) defragCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "defrag",
		Short: "Return the disk space of compacted history",
		Long: `Have every replica rewrite the keyspace without its compacted history, and return the
space to the file system. The keyspace keeps serving meanwhile. Compact first: history
that is not compacted stays. If authentication is enabled, this needs the root role.`,
		Example: `  tagma compaction 1042
  tagma defrag`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(func(c *client.Client) error {
				_, _ = fmt.Fprintf(a.err, "defragmenting keyspace %q\n", a.keyspace)
				if err := c.Defragment(cmd.Context()); err != nil {
					return err
				}
				u, err := c.Usage(cmd.Context())
				if err != nil {
					return err
				}
				return a.tell(&jsonDefrag{u.Bytes, u.DiskBytes}, "defragmented: %d bytes in use, %d bytes on each replica's disk", u.Bytes, u.DiskBytes)
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	return cmd
}

package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

func (a *app) compactionCmd() *cobra.Command {
	var revision int64
	var physical bool
	cmd := &cobra.Command{
		Use:     "compaction REVISION",
		Short:   "Compact the history before a revision",
		Example: `  tagma compaction 1042`,
		Args: func(cmd *cobra.Command, given []string) (err error) {
			if err = args(1, 1, "a revision")(cmd, given); err == nil {
				revision, err = parseRevision(given[0])
			}
			return err
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(func(c *client.Client) error {
				result, err := c.Execute(cmd.Context(), kv.Compact{Revision: revision})
				if err == nil && physical {
					err = c.AwaitCompaction(cmd.Context())
				}
				if err != nil && !errors.Is(err, errors.ErrUnsupported) { // at protocol version 1, later writes delete it
					return err
				}
				return a.tell(&jsonDone{a.header(c, result.Revision)}, "compacted revision %d", revision)
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().BoolVar(&physical, "physical", false, "wait until the history is deleted and no longer counts against the quota")
	return cmd
}

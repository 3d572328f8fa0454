package cli

import (
	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/governance"
)

func (a *app) moveCmd() *cobra.Command {
	cancel := a.changeCmd(&cobra.Command{
		Use:   "cancel ID",
		Short: "Cancel a move of keyspaces between two groups",
		Long: `Cancel ends a move that is still copying. The keyspaces stay in their group, and the
target deletes its copy. A sealed move, whose source has stopped serving, can only
finish. tagma group ls and tagma status show each move with its ID.

Rebalancing leaves both groups alone for 10 minutes, and may then try again. To
prevent that, run tagma config set rebalance off.`,
		Example: "  tagma group ls\n  tagma move cancel 12",
		Args:    args(1, 1, "the ID of a move"),
	}, func(c *governance.Change, given []string) (directory.Command, error) {
		id, err := parseNumber("move ID", given[0])
		if err != nil {
			return nil, err
		}
		return c.AbortMove(uint64(id))
	})
	cmd := groupCmd("move", "Cancel a move of keyspaces")
	cmd.AddCommand(cancel)
	return cmd
}

package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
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
	}, func(c *change, given []string) (directory.Command, error) {
		id, err := parseNumber("move ID", given[0])
		if err != nil {
			return nil, err
		}
		return abortMove(c.before, uint64(id))
	})
	cmd := groupCmd("move", "Cancel a move of keyspaces")
	cmd.AddCommand(cancel)
	return cmd
}

func abortMove(s *directory.Snapshot, id uint64) (directory.Command, error) {
	for _, g := range s.LiveGroups() {
		if m := g.Orders.Move; m.Number != 0 && m.Number == id {
			return &directory.AbortMove{Number: id, Source: m.Source, Target: m.Target, Ranges: m.Ranges}, nil
		}
	}
	cause := fmt.Sprintf("there is no move %d", id)
	if id != 0 && id <= s.Head.Moves {
		cause = fmt.Sprintf("move %d has already ended", id)
	}
	return nil, advice.Refuse("see `tagma group ls` for the moves under way", "%s", cause)
}

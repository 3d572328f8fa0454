package cli

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/governance"
)

// nodeSetting is what `node set` was told.
type nodeSetting struct {
	capacity  directory.SetCapacity
	addresses []string
	moved     []directory.NodeAddress // the arguments with their addresses
}

func (a *app) nodeSetCmd() *cobra.Command {
	var s nodeSetting
	cmd := a.changeCmd(forcible(&cobra.Command{
		Use:   "set (ID --capacity N | ID... --address HOST:PORT ...)",
		Short: "Change a node's capacity, or the addresses of nodes",
		Long: `A node of capacity 2 is a member of twice as many groups as one of the default
capacity, 1, and takes twice the data and load. No node holds more than one replica
of a group, which limits the effect in a small cluster.

A node whose address changes keeps its key and its data. Give one --address for each
ID, in the same order. Run the command before you move the nodes, or afterwards: if too
few are left at their registered addresses for a quorum, first start every node with
tagma start --address ID=HOST:PORT for each that has moved. Remove those flags once this
command is complete. Both steps can be repeated after an interruption.

A node that was down during the change asks the others for its new address. One that was
started with --listen needs a restart only if its port changes.`,
		Example: `  tagma node set 7 --capacity 2 --wait
  tagma node set 2 --address e.example.org:7400
  tagma node set 0 1 --address 10.1.0.1:7400 --address 10.1.0.2:7400`,
		Args: cobra.MatchAll(args(1, maxNodeArgs, "node IDs"), s.parse),
	}), func(c *governance.Change, _ []string) (directory.Command, error) {
		if s.moved != nil {
			return c.SetAddresses(s.moved), nil
		}
		return &s.capacity, nil
	})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, given []string) error {
		a.locate(cmd, s.moved)
		return run(cmd, given)
	}
	cmd.Flags().IntVar(&s.capacity.Units, "capacity", 0, "`number` of shares that the node takes")
	cmd.Flags().StringArrayVar(&s.addresses, "address", nil, "new `HOST:PORT` of a node; repeat for each ID")
	return cmd
}

func (s *nodeSetting) parse(cmd *cobra.Command, given []string) (err error) {
	const help = "see `tagma node set --help`"
	switch {
	case s.addresses != nil && cmd.Flags().Changed("capacity"):
		return usage("run one command for each", "--capacity and --address cannot be used together")
	case s.addresses == nil && (s.capacity.Units < 1 || s.capacity.Units > directory.MaxUnits):
		return usage(help, "without --address, --capacity must be given, and be from 1 to %d", directory.MaxUnits)
	case len(given) != max(1, len(s.addresses)):
		return usage("give one node ID with --capacity, or one for each --address", "%d node IDs are given, and %d are needed", len(given), max(1, len(s.addresses)))
	case s.addresses == nil:
		s.capacity.Node, err = parseNumber("node ID", given[0])
		return err
	}
	s.moved = make([]directory.NodeAddress, len(given))
	for i, address := range s.addresses {
		if err := files.CheckAddress(address); err != nil {
			return usage("write --address HOST:PORT", "%v", err)
		}
		s.moved[i].Address = address
		if s.moved[i].Node, err = parseNumber("node ID", given[i]); err != nil {
			return err
		}
	}
	return nil
}

// locate lets an operator command reach the nodes that already run at their new addresses.
func (a *app) locate(cmd *cobra.Command, moved []directory.NodeAddress) {
	if len(moved) == 0 {
		return
	}
	operator, _ := cmd.Flags().GetString("operator") // changeFlags adds it
	via := &a.routing.via
	for _, x := range admin.Locate(cmd.Context(), a.keys(operator).ConnectionDir(), moved) {
		if via.addresses == nil {
			via.addresses = map[int]string{}
		}
		via.addresses[x.Node] = cmp.Or(via.addresses[x.Node], x.Address)
	}
}

package cli

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// maxNodeArgs bounds the nodes that one command names.
const maxNodeArgs = 1024

func (a *app) nodeCmd() *cobra.Command {
	ls := &cobra.Command{
		Use:   "ls",
		Short: "List the nodes",
		Long: `Ls lists each node with its state, the number of its groups, and the share of the
hash space that they own. BYTES is their keys and values with history, and LOAD their
operations per second over about two minutes. DISK is roomy, fair, tight (the node
takes no more replicas) or full (it gives them up).

The epoch is the membership version of group 0. A draining node is drained once it has
no replica left. For a node that is down, the state says when it will be evicted,
which rebuilds its replicas on other nodes. For a node that is convicted of lying, it
says how far the removal of its replicas is; tagma status explains that.`,
		Example: "  tagma node ls\n  tagma node ls -w json",
	}
	a.clusterFlags(ls, client.DefaultTimeout)
	var undo bool
	drain := a.changeCmd(forcible(&cobra.Command{
		Use:   "drain ID...",
		Short: "Move all replicas off nodes, and keep them registered",
		Long: `Drain copies each replica of the nodes to another node before it gives up the old
one. Keep the nodes running until that is complete. Drain refuses to leave fewer
active nodes than a group has replicas.`,
		Example: "  tagma node drain 4 5 --wait\n  tagma node drain 4 --undo",
		Args:    args(1, maxNodeArgs, "node IDs"),
	}), func(_ *governance.Change, given []string) (directory.Command, error) {
		ids, err := parseNodeIDs(given)
		if undo {
			return &directory.SetNodeState{Nodes: ids, State: directory.Active}, err
		}
		return &directory.SetNodeState{Nodes: ids, State: directory.Draining}, err
	})
	drain.Flags().BoolVar(&undo, "undo", false, "let the nodes hold replicas again")
	remove := a.changeCmd(forcible(&cobra.Command{
		Use:     "remove ID...",
		Short:   "Drain nodes, then remove them and retire their keys",
		Example: "  tagma node remove 4 5 --wait",
		Args:    args(1, maxNodeArgs, "node IDs"),
	}), func(_ *governance.Change, given []string) (directory.Command, error) {
		ids, err := parseNodeIDs(given)
		return &directory.SetNodeState{Nodes: ids, State: directory.Leaving}, err
	})
	cmd := groupCmd("node", "Add, drain, remove, replace, change and list nodes")
	cmd.Aliases = []string{"member"} // as etcdctl
	cmd.AddCommand(a.viewCmd(ls, a.listNodes), a.nodeAddCmd(), drain, remove, a.nodeReplaceCmd(), a.nodeSetCmd())
	return cmd
}

func parseNodeIDs(given []string) (ids []int, err error) {
	for _, text := range given {
		id, err := parseNumber("node ID", text)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

func (a *app) listNodes(ctx context.Context, v clusterView, _ []string) error {
	nodes, epoch := health.AskSizes(ctx, v.conn, v.Snapshot, a.timeout).Nodes(v.Snapshot), max(v.Groups[0].Seats.Members.Epoch, v.conn.Group(0).ControlPlane().Members().Epoch)
	var text listing
	text.line("epoch %d\nNODE\tADDRESS\tZONE\tKEY\tORGANISATION\tSTATE\tGROUPS\tSHARE\tCAPACITY\tDISK\tBYTES\tLOAD", epoch)
	for _, n := range nodes {
		text.line("%d\t%s\t%s\t%s\t%s\t%s\t%d\t%.1f%%\t%d\t%s\t%s", n.ID, n.Address, n.Zone, n.Key, n.Organisation, n.Condition(time.Now()), len(n.Groups), 100*n.Share,
			n.Capacity, n.Disk, n.Columns())
	}
	return a.printListing(&text, map[string]any{"format": 1, "epoch": epoch, "nodes": nodes})
}

func (a *app) nodeAddCmd() *cobra.Command {
	var addresses, dirs []string
	var labels directory.Identity
	var x directory.AddNodes
	cmd := a.changeCmd(forcible(&cobra.Command{
		Use:   "add (PART... | --address HOST:PORT ...)",
		Short: "Add nodes, over which the data then spreads",
		Long: `Add registers the public parts that tagma keygen node wrote. With --address it
creates the keys and node directories here instead. Start the nodes, and the
cluster gives them replicas. Adding several at once copies less data.`,
		Example: `  tagma node add e.txt f.txt g.txt h.txt --wait
  tagma node add --address e.example.org:7400 --zone east --out node-e`,
		Args: args(0, maxNodeArgs, "public parts"),
	}), func(c *governance.Change, paths []string) (directory.Command, error) {
		switch {
		case (len(paths) == 0) == (len(addresses) == 0):
			return nil, usage("give one of them", "either public parts or --address is required")
		case len(paths) > 0 && labels != directory.Identity{}:
			return nil, usage("leave them out", "a public part has its own zone and organisation")
		case len(dirs) > 0 && len(dirs) != len(addresses):
			return nil, usage("give one --out for each --address, or none", "there are %d addresses and %d directories", len(addresses), len(dirs))
		}
		for _, path := range paths {
			p, err := files.ReadPartOf(directory.NodeKey, path)
			if err != nil {
				return nil, err
			}
			x.Nodes = append(x.Nodes, p.Identity)
		}
		for i, address := range addresses {
			labels.Address = address
			dir := filepath.Join(a.dir, founding.NodeDir(c.Before.Head.NextNode+i))
			if len(dirs) > 0 {
				dir = cmp.Or(dirs[i], dir)
			}
			n, err := c.NewNode(dir, -1, labels)
			if err != nil {
				return nil, err
			}
			x.Nodes = append(x.Nodes, n)
		}
		return &x, nil
	})
	f := cmd.Flags()
	f.StringArrayVar(&addresses, "address", nil, "`HOST:PORT` of a node to create here; may be repeated")
	f.StringArrayVar(&dirs, "out", nil, "new `directory` for each --address (default: node-ID in --dir)")
	f.StringVar(&labels.Zone, "zone", "", "`zone` of the nodes created here")
	f.StringVar(&labels.Organisation, "organisation", "", "`name` of the organisation that runs the nodes created here")
	f.BoolVar(&x.Eligible, "eligible", true, "let the nodes join group 0, which keeps the directory")
	return cmd
}

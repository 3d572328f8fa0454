package cli

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/governance"
)

func (a *app) nodeReplaceCmd() *cobra.Command {
	var out, cause string
	var flags directory.Identity
	cmd := forcible(&cobra.Command{
		Use:   "replace ID [PART]",
		Short: "Replace a lost or untrusted node with a new one",
		Long: `Replace gives a node's ID and replicas to a new key at once: that of a public part
from tagma keygen node, or else one in a directory that it creates. The old node
stops permanently if it still runs. The new node fetches the state from the others;
until then it counts as one of the f nodes that may fail.

Replace refuses to proceed unless the other nodes form a healthy quorum. With
--force it proceeds, and the cluster may be unavailable until the new node runs.

A node that has lost its data but still has its key needs no replacement if the
cluster allows key rotation (tagma init --renewal): start it, and it rejoins.
It can do that four times in a row, and then once an hour.

Replacing a node ends its conviction for lying. If the host stays, because you have
found and fixed the cause, give that with --pardon: the cluster records it.`,
		Example: `  tagma node replace 2                                  # same address: the same host with a new disk
  tagma node replace 2 --address new.example.org:7400 --out node-2-new
  tagma node replace 2 --pardon "bad memory, replaced"
  tagma node replace 2 new-node.txt --propose replace.txt`,
		Args: cobra.MatchAll(args(1, 2, "a node ID, and optionally a public part"), func(_ *cobra.Command, given []string) error {
			_, err := parseNumber("node ID", given[0])
			return err
		}),
	})
	a.clusterFlags(cmd, operatorTimeout)
	identityFlags(cmd, &flags, " (default: that of the old one)")
	cmd.Flags().StringVar(&out, "out", "", "new `directory` for the node (default: node-ID-EPOCH in --dir)")
	cmd.Flags().StringVar(&cause, "pardon", "", "pardon a convicted node for this `cause`; it keeps its address, and gets a new key and no data")
	return a.changeCmd(cmd, func(c *governance.Change, given []string) (directory.Command, error) {
		id, _ := parseNumber("node ID", given[0]) // checked with the arguments
		n, err := governance.Successor(c.Before, id, flags)
		command := func(n directory.Identity, err error) (directory.Command, error) {
			if err != nil || !cmd.Flags().Changed("pardon") {
				return &directory.ReplaceNode{ID: id, With: n}, err
			}
			return governance.Pardon(c.Before, id, n, cause)
		}
		switch {
		case err != nil:
			return nil, err
		case len(given) == 1:
			return command(c.NewNode(cmp.Or(out, c.ReplacementDir(id)), id, n))
		case out != "" || flags != directory.Identity{}:
			return nil, usage("leave them out", "--address, --zone, --organisation and --out cannot be used with a public part")
		}
		p, err := files.ReadPartOf(directory.NodeKey, given[1])
		if err != nil {
			return nil, err
		}
		return command(p.Identity, nil)
	})
}

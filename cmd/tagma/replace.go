package main

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

func (a *app) nodeReplaceCmd() *cobra.Command {
	var out string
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
cluster allows key rotation (tagma init --renewal): start it, and it rejoins.`,
		Example: `  tagma node replace 2                                  # same address: the same host with a new disk
  tagma node replace 2 --address new.example.org:7400 --out node-2-new
  tagma node replace 2 new-node.txt --propose replace.txt`,
		Args: cobra.MatchAll(args(1, 2, "a node ID, and optionally a public part"), func(_ *cobra.Command, given []string) error {
			_, err := parseNumber("node ID", given[0])
			return err
		}),
	})
	a.clusterFlags(cmd, operatorTimeout)
	identityFlags(cmd, &flags, " (default: that of the old one)")
	cmd.Flags().StringVar(&out, "out", "", "new `directory` for the node (default: node-ID-EPOCH in --dir)")
	return a.changeCmd(cmd, func(c *change, given []string) (directory.Command, error) {
		id, _ := parseNumber("node ID", given[0]) // checked with the arguments
		n, err := successor(c.before, id, flags)
		switch {
		case err != nil:
			return nil, err
		case len(given) == 1:
			n, err = c.localNode(cmp.Or(out, c.replacementDir(id)), id, n)
			return &directory.ReplaceNode{ID: id, With: n}, err
		case out != "" || flags != directory.Identity{}:
			return nil, usage("leave them out", "--address, --zone, --organisation and --out cannot be used with a public part")
		}
		p, err := files.ReadPartOf(directory.NodeKey, given[1])
		if err != nil {
			return nil, err
		}
		return &directory.ReplaceNode{ID: id, With: p.Identity}, nil
	})
}

// successor completes a new node's identity from the node that it replaces.
func successor(s *directory.Snapshot, id int, n directory.Identity) (directory.Identity, error) {
	old := s.Node(id)
	if old == nil {
		return n, usage("give the number that `tagma status` shows", "there are nodes 0 to %d, no node %d", len(s.Nodes)-1, id)
	}
	n.Address, n.Zone, n.Organisation = cmp.Or(n.Address, old.Address), cmp.Or(n.Zone, old.Zone), cmp.Or(n.Organisation, old.Organisation)
	return n, nil
}

// replacementDir is named after group 0's next epoch. That epoch does not advance when
// a node outside group 0 is replaced, so names that are taken are skipped.
func (c *change) replacementDir(id int) string {
	for epoch := c.conn.Group(0).Members().Epoch + 1; ; epoch++ {
		if name := fmt.Sprintf("%s-%d", founding.NodeDir(id), epoch); !files.Exists(c.dir, name) {
			return filepath.Join(c.dir, name)
		}
	}
}

// replaceDirectly replaces a node under protocol version 1, which has no proposals.
func (c *change) replaceDirectly(ctx context.Context, x *directory.ReplaceNode) error {
	if c.create == nil {
		return advice.Refuse("run `tagma upgrade`", "replacing a node from a public part needs protocol version 2")
	}
	signer, err := c.operatorSigner(c.before.Head, c.operator)
	if err != nil {
		return err
	}
	if err := c.prepare(ctx, x); err != nil {
		return err
	}
	changing, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	if err := c.conn.Group(0).Change(changing, c.before.Groups[0].Seats.Members.Replace(x.ID, x.With.Node), signer, nil); err != nil {
		return notSubmitted(c.report.Dirs, err)
	}
	return c.finish(ctx, x)
}

// replacement holds the JSON fields that only node replace prints.
type replacement struct {
	Epoch   uint64 `json:"epoch"` // of group 0
	Node    int    `json:"node"`
	Dir     string `json:"dir"`
	Address string `json:"address"`
}

// awaitReplacement waits until group 0 has shut out the old key, if it had a seat there.
func (c *change) awaitReplacement(ctx context.Context, x *directory.ReplaceNode) error {
	if slices.Contains(c.before.Groups[0].Seats.Nodes, x.ID) {
		if err := c.conn.AwaitMember(ctx, 0, x.With.Node); err != nil {
			return notSubmitted(c.report.Dirs, err)
		}
	}
	c.report.replacement = &replacement{c.conn.Group(0).Members().Epoch, x.ID, cmp.Or(c.report.Dirs...), x.With.Address}
	if c.format == "json" {
		return nil
	}
	return printLine(c.out, "epoch %d: node %d at %s is replaced", c.report.Epoch, x.ID, x.With.Address)
}

package cli

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

func parseGroupID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, usage("see `tagma group ls`", "%q is not a group ID", text)
	}
	return id, nil
}

func (a *app) recoverCondemnCmd() *cobra.Command {
	return ignoresFaulty(forcible(a.changeCmd(&cobra.Command{
		Use:   "condemn GROUP",
		Short: "Stop a group that has lost its quorum, so that it can be recovered",
		Long: `Condemn stops one group for good. Its surviving nodes keep running: they leave the
group, keep its data, and sign that they will never vote in it again. Continue with
tagma recover group. This cannot be undone, so first try to start the missing nodes.
tagma recover does both steps by itself, unless it takes a backup.`,
		Example: "  tagma recover condemn 3",
		Args:    args(1, 1, "a group ID"),
	}, func(_ *governance.Change, given []string) (directory.Command, error) {
		id, err := parseGroupID(given[0])
		return &directory.Condemn{Group: id}, err
	})))
}

func (a *app) recoverGroupCmd() *cobra.Command {
	var r node.GroupRecovery
	var bump recovercmd.BumpFlags
	cmd := &cobra.Command{
		Use:   "group GROUP --from NODE-DIR ... --destroyed IDS",
		Short: "Replace a condemned group, from its survivors or a backup",
		Long: `Group builds the newest state that the survivors of a condemned group prove, and
starts a new group from it. The other groups keep serving. It refuses to lose
acknowledged writes unless you accept that.

At least one new member needs the state in its directory; the others fetch it. Node
directories in --from get it. For a node on another host, use --seed DIR --propose FILE,
copy DIR/seeds into the node's directory, and then sign and submit the proposal.

` + recovercmd.BumpHelp + `

It needs the program which runs the nodes.`,
		Example: `  tagma recover group 3 --from shop/node-1 --from shop/node-6 --destroyed 4,5 --wait
  tagma recover group 3 --backup monday --destroyed 4,5,6,7 --members 0,1,2,3 --seed shop/node-0 --accept-loss`,
		Args: args(1, 1, "a group ID"),
	}
	f := cmd.Flags()
	f.StringArrayVar(&r.Survivors, "from", nil, "`directory` of a surviving node, which may be running, or a copy of its groups/GROUP; repeat for each")
	f.IntSliceVar(&r.Destroyed, "destroyed", nil, "comma-separated `IDs` of members whose keys are gone for good")
	f.StringVar(&r.Backup, "backup", "", "`directory` or s3:// URL of a backup that supplies what the survivors lack")
	f.String("anchor", "", backupAnchorUsage)
	backupIdentityFlag(cmd, &r.Identities)
	f.IntSliceVar(&r.Nodes, "members", nil, "comma-separated node `IDs` of the new group (default: the survivors, then nodes with other organisations and zones)")
	f.StringArrayVar(&r.Seeds, "seed", nil, "also write the state into this `directory`, usually a new member's; may be repeated")
	f.BoolVar(&r.AcceptLoss, "accept-loss", false, "continue even if acknowledged writes may be lost")
	f.BoolVar(&r.AcceptEmpty, "accept-empty", false, "give up the keyspaces of which there is no copy at all")
	bump.Register(cmd)
	return a.changeCmd(ignoresFaulty(cmd), func(c *governance.Change, given []string) (_ directory.Command, err error) {
		if r.Group, err = parseGroupID(given[0]); err != nil {
			return nil, err
		}
		if r.Revisions, err = bump.Revisions(); err != nil {
			return nil, err
		}
		if r.Anchor, err = givenAnchor(cmd); err != nil {
			return nil, err
		}
		operator, _ := f.GetString("operator") // changeCmd adds the flag
		return a.recoverGroup(cmd.Context(), c, a.adminOptions(operator), r)
	})
}

// recoverGroup writes the seeds, and returns the command that starts a group from them.
func (a *app) recoverGroup(ctx context.Context, c *governance.Change, o client.Options, r node.GroupRecovery) (directory.Command, error) {
	r.Revisions.BumpTo = cmp.Or(r.Revisions.BumpTo, machine.BumpTarget(time.Now().UnixMilli()))
	began := time.Now()
	defer periodically(func() { a.notice("[%v] rebuilding the state", time.Since(began).Round(time.Second)) })()
	for _, dir := range slices.Concat(r.Seeds, r.Survivors) {
		outcome.Watch(ctx, filepath.Join(dir, "seeds"))
	}
	r.OnUnproven = func() { c.Note("%s", recovercmd.UnprovenWarning([]uint64{r.Group})) }
	r.OnTableNote = func(text string) { c.Note("%s", text) }
	var bump machine.Bump
	r.OnBump = func(b machine.Bump, warning string) {
		if bump = b; warning != "" {
			c.Note("%s", warning)
		}
	}
	text, err := node.RecoverGroup(ctx, a.machine, o, r)
	if err != nil {
		return nil, err
	}
	p, err := admin.ParseProposal(text)
	if err != nil {
		return nil, err
	}
	x := p.Command.(*directory.Refound)
	if note := recovercmd.DescribeBump(bump); note != "" {
		c.Note("%s", note)
	}
	for _, dir := range r.Seeds {
		if !slices.Contains(x.Nodes, recovercmd.NodeIn(dir, p.Cluster)) {
			c.Note("copy %s into the directory of one of nodes %v: the new group serves only once a member has it; restart that node if the command is submitted first",
				filepath.Join(dir, "seeds"), x.Nodes)
		}
	}
	return x, nil
}

package cli

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/tool/governance"
)

func (a *app) upgradeCmd() *cobra.Command {
	var o governance.Options
	var yes bool
	var to int
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Show each node's protocol version, and enable the newest",
		Long: `Upgrade shows the protocol version in force and the versions that each node's
binary supports. Without --yes it changes nothing.

First replace the binary of every node, one node at a time. Then run upgrade
--yes to enable the newest version that all nodes support. This needs every
node that has a seat, and does not interrupt clients. It cannot be undone:
older binaries refuse the data directories afterwards. They cannot take backups
either, so replace the binary of scheduled backups first.

If the cluster needs several operators, write a proposal with --propose, and
sign and submit it like any other. A started upgrade finishes by itself; run
the command again to see what it waits for.`,
		Example: `  tagma upgrade --dir shop
  tagma upgrade --dir shop --yes
  tagma upgrade --dir acme/operator --propose upgrade.txt
  tagma upgrade -w json | jq .protocol`,
	}
	a.clusterFlags(cmd, operatorTimeout)
	f := cmd.Flags()
	f.BoolVar(&yes, "yes", false, "enable the newest version that all nodes support")
	f.IntVar(&to, "to", 0, "enable this `version` instead of the newest")
	proposalFlags(cmd, &o)
	operatorFlag(cmd, &o.Keys.Operator)
	cmd.MarkFlagsMutuallyExclusive("yes", "propose")
	return a.viewCmd(cmd, func(ctx context.Context, v clusterView, _ []string) error {
		if cmd.Flags().Changed("to") && (to <= protocol.Oldest || to > protocol.Newest) {
			return usage(fmt.Sprintf("give a version from %d to %d", protocol.V2, protocol.Newest), "this binary cannot enable protocol version %d", to)
		}
		if err := checkProposalFlags(cmd, &o); err != nil {
			return err
		}
		u := governance.NewUpgrade(v.conn, v.Snapshot, a.changeOptions(cmd, o))
		u.Enable, u.To = yes, to
		report, err := u.Run(ctx)
		switch {
		case err != nil:
			return err
		case report == nil:
			return a.tellChange(u.Change)
		}
		return a.printUpgrade(report)
	})
}

func (a *app) printUpgrade(report *governance.UpgradeReport) error {
	var text listing
	text.line("protocol version %d is in force\nNODE\tADDRESS\tSUPPORTS\tBUILD", report.Protocol)
	for _, n := range report.Nodes {
		text.line("%d\t%s\t%s\t%s", n.ID, n.Address, versionText(n.Supported), cmp.Or(n.Build, "-"))
	}
	text.line("%s", report.Conclusion)
	return a.printListing(&text, report)
}

func versionText(version int) string {
	if version == 0 {
		return "unknown"
	}
	return strconv.Itoa(version)
}

package cli

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/machine"
)

func (a *app) upgradeCmd() *cobra.Command {
	var o governance.Options
	var yes bool
	var to, machineVersion int
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Show each node's protocol version, and enable the newest",
		Long: `Upgrade shows the protocol version in force and the versions that each node's
binary supports. Without --yes or --machine it changes nothing.

First replace the binary of every node, one node at a time. Then run upgrade
--yes to enable the newest version that all nodes support. This needs every
node that has a seat, and does not interrupt clients. It cannot be undone:
older binaries refuse the data directories afterwards. Nodes also refuse the
programs, gateways and scheduled backups of older releases, so replace those
first. The nodes' logs name the keys that they use.

A custom state machine may have versions of its own. Once every node runs a
program that has version N, upgrade --machine N enables it in the same way.
Until then, any node can go back to its previous program.

If the cluster needs several operators, write a proposal with --propose, and
sign and submit it like any other. A started upgrade finishes by itself; run
the command again to see what it waits for.`,
		Example: `  tagma upgrade --dir shop
  tagma upgrade --dir shop --yes
  tagma upgrade --dir shop --machine 2
  tagma upgrade --dir acme/operator --propose upgrade.txt
  tagma upgrade -w json | jq .protocol`,
	}
	a.clusterFlags(cmd, operatorTimeout)
	f := cmd.Flags()
	f.BoolVar(&yes, "yes", false, "enable the newest version that all nodes support")
	f.IntVar(&to, "to", 0, "enable this `version` instead of the newest")
	f.IntVar(&machineVersion, "machine", 0, "enable this `version` of a custom state machine")
	proposalFlags(cmd, &o)
	operatorFlag(cmd, &o.Keys.Operator)
	cmd.MarkFlagsMutuallyExclusive("yes", "propose")
	cmd.MarkFlagsMutuallyExclusive("to", "machine")
	return a.viewCmd(cmd, func(ctx context.Context, v clusterView, _ []string) error {
		if cmd.Flags().Changed("to") && (to < protocol.OldestServed || to > protocol.Newest) {
			return usage("omit --to for the newest version", "this binary cannot enable protocol version %d", to)
		}
		if err := checkMachineFlag(cmd, machineVersion); err != nil {
			return err
		}
		if err := checkProposalFlags(cmd, &o); err != nil {
			return err
		}
		u := governance.NewUpgrade(v.conn, v.Snapshot, a.changeOptions(cmd, o))
		u.Enable, u.To, u.Machine = yes, to, machineVersion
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
	text.line("protocol version %d is in force", report.Protocol)
	heading, versioned := "NODE\tADDRESS\tSUPPORTS\tBUILD", report.Versioned()
	if versioned {
		text.line("machine version %d is in force", report.MachineVersion)
		heading += "\tMACHINE"
	}
	text.line("%s", heading)
	for _, n := range report.Nodes {
		row := fmt.Sprintf("%d\t%s\t%s\t%s", n.ID, n.Address, versionText(n.Supported), cmp.Or(n.Build, "-"))
		if versioned && n.MachineVersions.Valid() {
			row += "\t" + n.MachineVersions.String()
		} else if versioned {
			row += "\tunknown"
		}
		text.line("%s", row)
	}
	text.line("%s", a.forThisCluster(report.Conclusion))
	return a.printListing(&text, report)
}

func versionText(version int) string {
	if version == 0 {
		return "unknown"
	}
	return strconv.Itoa(version)
}

func checkMachineFlag(cmd *cobra.Command, version int) error {
	if cmd.Flags().Changed("machine") && (version < 1 || version > machine.MaxVersion) {
		return usage(fmt.Sprintf("give a version from 1 to %d", machine.MaxVersion), "--machine is %d", version)
	}
	return nil
}

// firstMachineVersion returns the Genesis.MachineVersion for init's flags.
func (a *app) firstMachineVersion(cmd *cobra.Command, given int) (int, error) {
	supported := protocol.MachineRangeOf(a.machine)
	switch err := checkMachineFlag(cmd, given); {
	case err != nil:
		return 0, err
	case given == 0:
		given = supported.Newest
	case a.machine != nil && !supported.Has(given):
		return 0, usage("give one of those", "--machine is %d, and this program has %s", given, supported)
	}
	if given == 1 {
		return 0, nil // the genesis leaves it out
	}
	return given, nil
}

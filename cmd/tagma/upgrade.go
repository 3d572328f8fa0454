package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/server/plumbing"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// upgrade is one run of the command.
type upgrade struct {
	change
	yes bool
	to  int
}

func (a *app) upgradeCmd() *cobra.Command {
	u := &upgrade{change: change{app: a, report: changeReport{Format: 1}}}
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Show each node's protocol version, and enable the newest",
		Long: `Upgrade shows the protocol version in force and the versions that each node's
binary supports. Without --yes it changes nothing.

First replace the binary of every node, one node at a time. Then run upgrade
--yes to enable the newest version that all nodes support. This needs every
node that has a seat, and does not interrupt clients. It cannot be undone:
older binaries refuse the data directories afterwards.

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
	f.BoolVar(&u.yes, "yes", false, "enable the newest version that all nodes support")
	f.IntVar(&u.to, "to", 0, "enable this `version` instead of the newest")
	f.StringVar(&u.propose, "propose", "", "write an unsigned proposal to this new `file`, and change nothing")
	f.DurationVar(&u.expires, "expires", proposalExpiry, "with --propose, how long the proposal stays valid")
	operatorFlag(cmd, &u.operator)
	cmd.MarkFlagsMutuallyExclusive("yes", "propose")
	return a.viewCmd(cmd, func(ctx context.Context, v clusterView, _ []string) error {
		if cmd.Flags().Changed("to") && (u.to <= protocol.Oldest || u.to > protocol.Newest) {
			return usage(fmt.Sprintf("give a version from %d to %d", protocol.V2, protocol.Newest), "this binary cannot enable protocol version %d", u.to)
		}
		if err := u.checkProposalFlags(cmd); err != nil {
			return err
		}
		u.conn, u.before = v.conn, v.Snapshot
		return u.run(ctx)
	})
}

// upgradeReport is the output of `upgrade -w json`. A version of 0 is unknown.
type upgradeReport struct {
	Format    int           `json:"format"`
	Protocol  int           `json:"protocol"`  // in force
	Supported int           `json:"supported"` // by all nodes
	Upgraded  bool          `json:"upgraded"`  // by this command
	Nodes     []upgradeNode `json:"nodes"`     // by id
	// Pending is the version of an upgrade that has started and is not in force, or 0.
	Pending  int   `json:"pending"`
	WaitsFor []int `json:"waits_for,omitempty"` // the nodes that hold it up
}

type upgradeNode struct {
	ID        int    `json:"id"`
	Address   string `json:"address"`
	Supported int    `json:"supported"`
	Build     string `json:"build"`
}

// surveyVersions asks the members of all groups, and also returns their answers by node.
func surveyVersions(ctx context.Context, v clusterView) (upgradeReport, map[int]client.MemberVersion) {
	groups, byNode := v.LiveGroups(), map[int]client.MemberVersion{}
	answers := health.EachGroup(groups, func(g *directory.Group) client.Versions { return v.conn.Group(g.ID).Versions(ctx) })
	report := upgradeReport{Format: 1, Supported: client.NewestProtocol()}
	for i, versions := range answers {
		if active := versions.Active(); active != 0 {
			report.Protocol = min(cmp.Or(report.Protocol, active), active)
		}
		roster := v.conn.Roster(groups[i].ID)
		for seat, m := range versions {
			if id := roster.Node(seat); byNode[id].Supported == 0 {
				byNode[id] = m
			}
		}
	}
	for _, n := range health.Nodes(v.Snapshot) {
		m, seated := byNode[n.ID]
		if report.Nodes = append(report.Nodes, upgradeNode{n.ID, n.Address, m.Supported, m.Build}); seated {
			report.Supported = min(report.Supported, m.Supported)
		}
	}
	if v.Upgrading() {
		report.Pending, report.WaitsFor = v.Upgrade.Version, v.UpgradeBlockers()
	}
	return report, byNode
}

func (u *upgrade) run(ctx context.Context) error {
	report, byNode := surveyVersions(ctx, clusterView{u.before, u.conn})
	if report.Protocol == 0 {
		return advice.Refuse("start the nodes, or see `tagma status`", "too few nodes answer to tell the protocol version")
	}
	last := u.before.Upgrade
	started := last != nil && report.Protocol < last.Version || u.before.Upgrading()
	target := cmp.Or(u.to, max(report.Supported, report.Protocol+1))
	switch {
	case u.propose != "" && started:
		return advice.Refuse("follow it with `tagma upgrade`", "the upgrade to version %d has already started, so no proposal was written", last.Version)
	case u.propose != "" && (target > client.NewestProtocol() || target <= report.Protocol):
		return advice.Refuse("see `tagma upgrade`", "protocol version %d is already in force, so no proposal was written", report.Protocol)
	case started:
		return u.resume(ctx, report, last)
	case target > client.NewestProtocol():
		return u.printUpgrade(report, "this binary knows no newer version")
	case target <= report.Protocol:
		return u.printUpgrade(report, "there is nothing to enable")
	}
	plane := plumbing.ControlPlane{Client: u.conn.Group(0)}
	order, err := plane.CheckUpgrade(byNode, target)
	switch next := "tagma upgrade --yes"; {
	case err != nil && (u.yes || u.propose != ""):
		return err
	case err != nil:
		return u.printUpgrade(report, fmt.Sprintf("version %d cannot be enabled yet: %v", target, err))
	case u.propose != "" && report.Protocol == protocol.Oldest:
		return advice.Refuse("one operator upgrades it with `tagma upgrade --yes`", "a cluster of protocol version 1 takes no proposals")
	case u.propose != "":
		return u.execute(ctx, &directory.Upgrade{Upgrade: order})
	case !u.yes:
		if u.before.Head.Threshold > 1 {
			next = "tagma upgrade --propose FILE"
		}
		if u.to != 0 {
			next += fmt.Sprint(" --to ", u.to)
		}
		return u.printUpgrade(report, fmt.Sprintf("next: enable version %d with `%s`; this cannot be undone", target, next))
	}
	signer, err := u.soleOperator(u.before.Head)
	if err != nil {
		return err
	}
	if err := plane.StartUpgrade(ctx, target, signer); err != nil {
		return err
	}
	return u.await(ctx, report, &directory.Upgrade{Upgrade: order})
}

// resume reports on an upgrade that has started, and with --yes waits for it.
func (u *upgrade) resume(ctx context.Context, report upgradeReport, started *directory.Upgrade) error {
	if u.yes {
		return u.await(ctx, report, started)
	}
	remaining, err := admin.Remaining(u.before, started)
	if err != nil {
		return err
	}
	conclusion := fmt.Sprintf("the upgrade to version %d has started, and %s", started.Version, cmp.Or(remaining, "is about to finish"))
	if len(report.WaitsFor) > 0 {
		conclusion += "\nnext: start those nodes with this release, or replace or drain them"
	}
	return u.printUpgrade(report, conclusion)
}

// await waits, until the timeout, for every group to run the version.
func (u *upgrade) await(ctx context.Context, report upgradeReport, started *directory.Upgrade) error {
	ctx, cancel := context.WithTimeout(ctx, u.timeout)
	defer cancel()
	if started.Version > protocol.V2 {
		if err := u.conn.Wait(ctx, started, u.showProgress(ctx)); err != nil {
			return err
		}
	}
	conclusion := fmt.Sprintf("upgraded from version %d", report.Protocol)
	report.Protocol, report.Upgraded, report.Pending, report.WaitsFor = started.Version, true, 0, nil
	return u.printUpgrade(report, conclusion)
}

func (a *app) printUpgrade(report upgradeReport, conclusion string) error {
	if a.format == "json" {
		return writeJSON(a.out, report)
	}
	var text strings.Builder
	fmt.Fprintf(&text, "protocol version %d is in force\nNODE\tADDRESS\tSUPPORTS\tBUILD\n", report.Protocol)
	for _, n := range report.Nodes {
		fmt.Fprintf(&text, "%d\t%s\t%s\t%s\n", n.ID, n.Address, versionText(n.Supported), cmp.Or(n.Build, "-"))
	}
	w := tabwriter.NewWriter(a.out, 0, 0, 2, ' ', 0)
	if _, err := fmt.Fprintln(w, text.String()+conclusion); err != nil {
		return err
	}
	return w.Flush()
}

// requireActiveVersion keeps builds that differ from the cluster's off a new member's
// directory. If too few members answer, the node records the version when it joins.
func requireActiveVersion(ctx context.Context, c *client.Client, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	versions := c.Versions(ctx)
	fingerprint, agreed := versions.Fingerprint(versions.Active())
	if !agreed {
		return nil
	}
	return files.Require(dir, protocol.Upgrade{Version: versions.Active(), Fingerprint: fingerprint})
}

func versionText(version int) string {
	if version == 0 {
		return "unknown"
	}
	return strconv.Itoa(version)
}

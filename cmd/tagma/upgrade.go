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
	"github.com/tagma-db/tagma/internal/clusterdir"
	"github.com/tagma-db/tagma/internal/directory"
	"github.com/tagma-db/tagma/internal/health"
	"github.com/tagma-db/tagma/internal/protocol"
)

func (a *app) upgradeCmd() *cobra.Command {
	var yes bool
	var operator string
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Show each node's protocol version, and enable the newest",
		Long: `Upgrade shows the protocol version in force and the versions that each node's
binary supports. Without --yes it changes nothing.

First replace the binary of every node, one node at a time. Then run upgrade
--yes to enable the newest version that all nodes support. This needs the
operator's key and every node, and does not interrupt clients. It cannot be
undone: older binaries refuse the data directories afterwards.`,
		Example: `  tagma upgrade --dir shop
  tagma upgrade --dir shop --yes
  tagma upgrade -w json | jq .protocol`,
	}
	a.clusterFlags(cmd, 10*time.Second)
	cmd.Flags().BoolVar(&yes, "yes", false, "enable the newest version that all nodes support")
	operatorFlag(cmd, &operator)
	return a.viewCmd(cmd, func(ctx context.Context, v clusterView, _ []string) error { return a.upgrade(ctx, v, yes, operator) })
}

// upgradeReport is the output of `upgrade -w json`. A version of 0 is unknown.
type upgradeReport struct {
	Format    int           `json:"format"`
	Protocol  int           `json:"protocol"`  // in force
	Supported int           `json:"supported"` // by all nodes
	Upgraded  bool          `json:"upgraded"`  // by this command
	Nodes     []upgradeNode `json:"nodes"`     // by id
}

type upgradeNode struct {
	ID        int    `json:"id"`
	Address   string `json:"address"`
	Supported int    `json:"supported"`
	Build     string `json:"build"`
}

// surveyVersions asks the members of all groups, and also returns the answers of group 0.
func surveyVersions(ctx context.Context, v clusterView) (upgradeReport, client.Versions) {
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
	return report, answers[0]
}

// upgrade enables a version in group 0, the only group that protocol version 1 has.
func (a *app) upgrade(ctx context.Context, v clusterView, yes bool, operatorDir string) error {
	report, versions := surveyVersions(ctx, v)
	if report.Protocol == 0 {
		return &failure{cause: "too few nodes answer to tell the protocol version", next: "start the nodes, or see `tagma status`"}
	}
	target := max(report.Supported, report.Protocol+1)
	if target > client.NewestProtocol() {
		return a.printUpgrade(report, "this binary knows no newer version")
	}
	if !yes {
		if err := versions.CanEnable(target); err != nil {
			return a.printUpgrade(report, fmt.Sprintf("version %d cannot be enabled yet: %v", target, err))
		}
		return a.printUpgrade(report, fmt.Sprintf("next: enable version %d with `tagma upgrade --yes`; this cannot be undone", target))
	}
	operator, err := a.operatorSigner(v.Head, operatorDir)
	if err != nil {
		return err
	}
	if err := v.conn.Group(0).Upgrade(ctx, target, operator); err != nil {
		return err
	}
	conclusion := fmt.Sprintf("upgraded from version %d", report.Protocol)
	report.Protocol, report.Upgraded = target, true
	return a.printUpgrade(report, conclusion)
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
	return clusterdir.Require(dir, protocol.Upgrade{Version: versions.Active(), Fingerprint: fingerprint})
}

func versionText(version int) string {
	if version == 0 {
		return "unknown"
	}
	return strconv.Itoa(version)
}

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
	"github.com/tagma-db/tagma/internal/protocol"
	"github.com/tagma-db/tagma/pbft"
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
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.keyspace = string(pbft.ClusterKeyspace)
			return a.with(func(c *client.Client) error { return a.upgrade(cmd.Context(), c, yes, operator) })
		},
	}
	a.clusterFlags(cmd, 10*time.Second)
	cmd.Flags().BoolVar(&yes, "yes", false, "enable the newest version that all nodes support")
	cmd.Flags().StringVar(&operator, "operator", "", "`directory` with the operator's key (default: operator in --dir)")
	return cmd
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

func (a *app) upgrade(ctx context.Context, c *client.Client, yes bool, operatorDir string) error {
	versions := c.Versions(ctx)
	report := upgradeReport{Format: 1, Protocol: versions.Active(), Supported: versions.Supported()}
	if report.Protocol == 0 {
		return &failure{cause: "too few nodes answer to tell the protocol version", next: "start the nodes, or see `tagma status`"}
	}
	for id, member := range c.Members().Nodes {
		report.Nodes = append(report.Nodes, upgradeNode{id, member.Address, versions[id].Supported, versions[id].Build})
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
	operator, err := a.operatorSigner(c, operatorDir)
	if err != nil {
		return err
	}
	if err := c.Upgrade(ctx, target, operator); err != nil {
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

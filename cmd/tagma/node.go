package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/health"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
)

func (a *app) nodeCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "node",
		Aliases: []string{"member"}, // as etcdctl
		Short:   "List the nodes of a cluster, and replace one",
		Args:    args(0, 0, "a command: ls or replace"),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(a.nodeLsCmd(), a.nodeReplaceCmd())
	return cmd
}

// nodeEntry is a line of `node ls -w json`.
type nodeEntry struct {
	ID      int    `json:"id"`
	Address string `json:"address"`
	Zone    string `json:"zone"`
	Key     string `json:"key"`
}

func (a *app) nodeLsCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the current members",
		Long: `Ls lists the members of the latest epoch (membership version). The genesis defines
the first epoch, and a quorum of each epoch certifies the next.`,
		Example: `  tagma node ls
  tagma node ls -w json`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(func(c *client.Client) error {
				ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
				defer cancel()
				answers := c.Probe(ctx) // whoever is in a later epoch says so
				if !slices.ContainsFunc(answers, func(p client.Probe) bool { return p.Report != nil }) {
					fmt.Fprintln(a.err, "no node answers: these are the members last recorded in this client directory")
				}
				m := c.Members()
				list := make([]nodeEntry, len(m.Nodes))
				for id, n := range m.Nodes {
					list[id] = nodeEntry{id, n.Address, n.Zone, n.Key.String()}
				}
				if a.format == "json" {
					return writeJSON(a.out, map[string]any{"format": 1, "epoch": m.Epoch, "nodes": list})
				}
				fmt.Fprintf(a.out, "epoch %d\n", m.Epoch)
				w := tabwriter.NewWriter(a.out, 0, 0, 2, ' ', 0)
				fmt.Fprintln(w, "NODE\tADDRESS\tZONE\tKEY")
				for _, n := range list {
					fmt.Fprintf(w, "%d\t%s\t%s\t%s\n", n.ID, n.Address, n.Zone, n.Key)
				}
				return w.Flush()
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	return cmd
}

func (a *app) nodeReplaceCmd() *cobra.Command {
	var out, operator, address, zone string
	var force bool
	cmd := &cobra.Command{
		Use:   "replace ID",
		Short: "Replace a lost or untrusted node with a new one",
		Long: `Replace creates a node directory with a new key and makes that key member ID of the
group. The old node stops permanently if it still runs. The new node fetches the
state from the others; until then it counts as one of the f nodes that may fail.

Replace refuses to proceed unless the other nodes form a healthy quorum. With
--force it proceeds, and the cluster may be unavailable until the new node runs.

It needs the operator directory from tagma init. A node that has lost its data but
still has its key needs no replacement if the cluster allows key rotation
(tagma init --renewal): start it, and it rejoins by itself.`,
		Example: `  tagma node replace 2                                  # same address: the same host with a new disk
  tagma node replace 2 --address new.example.org:7400 --out node-2-new`,
		Args: args(1, 1, "a node ID"),
		RunE: func(cmd *cobra.Command, given []string) error {
			id, err := strconv.Atoi(given[0])
			if err != nil || id < 0 {
				return usage("give the number that `tagma status` shows", "%q is not a node ID", given[0])
			}
			a.keyspace = string(pbft.ClusterKeyspace)
			return a.with(func(c *client.Client) error {
				by, err := a.operatorSigner(c, operator)
				if err != nil {
					return err
				}
				return a.replaceNode(cmd.Context(), c, id, by, placement.Node{Address: address, Zone: zone}, out, force)
			})
		},
	}
	a.clusterFlags(cmd, 30*time.Second)
	f := cmd.Flags()
	f.StringVar(&operator, "operator", "", "`directory` with the operator key (default: operator in --dir)")
	f.StringVar(&out, "out", "", "new `directory` for the node (default: node-ID-EPOCH in --dir)")
	f.StringVar(&address, "address", "", "`HOST:PORT` of the new node (default: that of the old one)")
	f.StringVar(&zone, "zone", "", "`zone` of the new node (default: that of the old one)")
	f.BoolVar(&force, "force", false, "skip the quorum and address checks")
	return cmd
}

// successor completes what is said of a new node from the old one in its place, and
// refuses what the others could not reach: it would count as lost from the start.
func successor(old *placement.Configuration, id int, n placement.Node) (placement.Node, error) {
	if id >= len(old.Nodes) {
		return n, usage("give the number that `tagma status` shows", "there are nodes 0 to %d, no node %d", len(old.Nodes)-1, id)
	}
	if n.Address == "" {
		n.Address = old.Nodes[id].Address
	}
	if n.Zone == "" {
		n.Zone = old.Nodes[id].Zone
	}
	if err := errors.Join(client.CheckAddress(n.Address), client.CheckZone(n.Zone)); err != nil {
		return n, usage("write --address HOST:PORT", "%v", err)
	}
	for other := range old.Nodes {
		if other != id && old.Nodes[other].Address == n.Address {
			return n, usage("give the address of the new one", "node %d is at %s", other, n.Address)
		}
	}
	return n, nil
}

// checkReachable refuses a new address that means "this host" to whoever dials it,
// if the other nodes are elsewhere or one of them has that port.
func checkReachable(old *placement.Configuration, id int, address string) error {
	if !isLocal(address) || address == old.Nodes[id].Address {
		return nil
	}
	const next = "give the address at which the other nodes reach the new one, or use --force"
	for other, n := range old.Nodes {
		switch {
		case other == id:
		case !isLocal(n.Address):
			return usage(next, "node %d at %s cannot reach the local address %s", other, n.Address, address)
		case sameLocalHost(address, n.Address):
			return usage(next, "%s is the address of node %d (%s)", address, other, n.Address)
		}
	}
	return nil
}

// isLocal reports whether an address is a loopback or wildcard one.
func isLocal(address string) bool {
	host, _, err := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || ip.IsLoopback() || ip.IsUnspecified())
}

// sameLocalHost reports whether two local addresses are spellings of one.
func sameLocalHost(a, b string) bool {
	canonical := strings.NewReplacer("localhost:", "127.0.0.1:", "0.0.0.0:", "127.0.0.1:", "[::]:", "127.0.0.1:")
	return canonical.Replace(a) == canonical.Replace(b)
}

// checkQuorumWithout refuses to take node id out unless the others are a quorum.
// A slow replica counts while it lags by at most maxLag slots.
func checkQuorumWithout(g health.Group, id int, maxLag uint64) error {
	healthy, details := 0, ""
	for _, r := range g.Replicas {
		switch {
		case r.ID == id:
		case r.Verdict == health.OK, r.Verdict == health.Slow && r.Lag <= maxLag:
			healthy++
		default:
			details += fmt.Sprintf(", node %d is %s", r.ID, r.Verdict)
		}
	}
	if healthy >= g.Quorum {
		return nil
	}
	return &failure{cause: fmt.Sprintf("replacing node %d would lose the quorum: %d other nodes are healthy and %d are needed%s", id, healthy, g.Quorum, details),
		next: "start or replace the unhealthy nodes first (see `tagma status`), or use --force and accept an outage until the new node runs"}
}

// notReplaced says what a failed change means for the folder that was made: as long
// as the group may still take its key in, nobody else has it.
func notReplaced(id int, out string, err error) error {
	if client.Unknown(err) {
		return &failure{cause: fmt.Sprintf("whether node %d was replaced is not known: %v", id, err),
			next: "keep " + out + " and look at `tagma node ls`: if it shows the new key, start that directory; if not, try again with another --out", err: err}
	}
	return &failure{cause: fmt.Sprintf("node %d was not replaced: %v", id, err), next: "delete " + out + " and try again", err: err}
}

// replaceNode makes the folder and changes the members. n holds what differs
// from the old node.
func (a *app) replaceNode(ctx context.Context, c *client.Client, id int, by auth.Signer, n placement.Node, out string, force bool) error {
	machine, err := a.clusterMachine(ctx, c)
	if err != nil {
		return err
	}
	old := c.Members() // before the survey: if the members change meanwhile, the group refuses
	var group health.Group
	if !force {
		group = health.Survey(ctx, c, min(a.timeout, client.DefaultTimeout)).Groups[0]
	}
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	n, err = successor(old, id, n)
	if err != nil {
		return err
	}
	if !force {
		if err := cmp.Or(checkReachable(old, id, n.Address), checkQuorumWithout(group, id, uint64(c.Config().Params.Window))); err != nil {
			return err
		}
	}
	if out == "" {
		out = filepath.Join(a.dir, fmt.Sprintf("%s-%d", nodeFolder(id), old.Epoch+1))
	}
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	n.Key = auth.NewSigner(private).Public()
	if err := node.Create(out, c.Genesis(), id, private); err != nil {
		return err
	}
	if err := client.WriteEpochs(out, c.Closings()); err != nil { // the others may all have new keys since the genesis
		return err
	}
	if err := errors.Join(machine.Write(out), requireActiveVersion(ctx, c, out)); err != nil {
		return err
	}
	if err := c.Change(ctx, old.Replace(id, n), by, nil); err != nil {
		return notReplaced(id, out, err)
	}
	if a.format == "json" {
		return writeJSON(a.out, map[string]any{"format": 1, "epoch": old.Epoch + 1, "node": id, "dir": out, "address": n.Address})
	}
	fmt.Fprintf(a.out, "epoch %d: node %d at %s is replaced; copy %s to its host and %s\n", old.Epoch+1, id, n.Address, out, startAdvice(machine, out))
	return nil
}

package main

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/quorum"
)

const (
	defaultPort = 7400
	maxClients  = 64 // folders that init makes
)

const initHelp = `Init creates --dir with these directories in it:

  node-0, node-1, ...  one per node
  client               for applications and commands; --clients adds client-1, ...
  operator             for changes to the cluster, upgrades and recovery

Move each node directory to its host, leaving no copy, and run tagma start there.
Keep every key.pem secret: it is the credential of that node, client or operator.

With --from, init creates no keys. It assembles genesis.json from public parts that
their owners made with tagma keygen, so that no party ever holds another's key.`

func (a *app) initCmd() *cobra.Command {
	var dir, name string
	var count, basePort, clients, version int
	var members, parts []string
	var demo, renewal bool
	var founding foundingFlags
	cmd := &cobra.Command{
		Use:   "init --dir D (--nodes N | --node HOST[:PORT][@ZONE] ... | --from PART ...)",
		Short: "Create the keys, genesis and directories of a new cluster",
		Long:  initHelp,
		Example: `  tagma init --dir shop --node a.example.org --node b.example.org@east --node c.example.org:7401 --node d.example.org
  tagma init --dir test --nodes 4 --base-port 9000 --demo
  tagma init --dir large --nodes 8 --group-size 4 --set view-timeout=1s
  tagma init --dir shared --threshold 3 --from parts/*.txt`,
		Args: func(cmd *cobra.Command, given []string) error {
			if len(parts) > 0 {
				return nil
			}
			return args(0, 0, "no arguments")(cmd, given)
		},
		RunE: func(cmd *cobra.Command, moreParts []string) error {
			if dir == "" && len(parts) == 0 {
				return usage("name the directory to create with --dir", "--dir is missing")
			}
			if (count > 0) == (len(members) > 0) && len(parts) == 0 {
				return usage("give one of them", "exactly one of --nodes and --node is required")
			}
			if _, err := founding.size(count); count > 0 && err != nil {
				return err
			}
			for i := range count {
				members = append(members, fmt.Sprintf("127.0.0.1:%d", basePort+i))
			}
			if path, err := filepath.Abs(dir); err == nil && name == "" {
				name = filepath.Base(path)
			}
			g, err := plan(name, demo, members)
			if err != nil {
				return err
			}
			if g.Renewal, g.Protocol = renewal, version; len(parts) > 0 {
				return a.initFromParts(cmd, filepath.Clean(dir), g, append(parts, moreParts...), &founding)
			}
			if err := founding.apply(g); err != nil {
				return err
			}
			if g.Clients = make([]string, max(1, min(clients, maxClients))); len(g.Clients) != clients {
				return usage(fmt.Sprintf("give 1 to %d", maxClients), "--clients is %d", clients)
			}
			if err := makeCluster(dir, g); err != nil {
				return err
			}
			return a.tellCluster(dir, g)
		},
	}
	founding.register(cmd)
	f := cmd.Flags()
	f.StringVar(&dir, "dir", "", "`directory` to create")
	f.StringVar(&name, "name", "", "display `name` of the cluster (default: the directory's name)")
	f.IntVar(&count, "nodes", 0, "`number` of nodes, all on this computer")
	f.IntVar(&basePort, "base-port", defaultPort, "with --nodes, node i listens on this `port` plus i")
	f.StringArrayVar(&members, "node", nil, "`HOST[:PORT][@ZONE]` of a node; repeat for each")
	f.StringArrayVar(&parts, "from", nil, "assemble a genesis from this public `part` and those that follow it")
	f.BoolVar(&renewal, "renewal", true, "allow nodes to rotate their own keys, and so to rejoin after data loss")
	f.IntVar(&clients, "clients", 1, "`number` of client directories, each with a key of its own")
	f.IntVar(&version, "protocol", client.NewestProtocol(), "protocol `version` to start with, for older clients; see docs/operating/upgrade.md")
	f.BoolVar(&demo, "demo", false, "allow nodes to be started with --byzantine")
	return cmd
}

// plan makes a genesis without keys for the given members and one client.
func plan(name string, demo bool, members []string) (*client.Genesis, error) {
	g := &client.Genesis{Format: client.GenesisFormat, Name: name, Created: time.Now().UTC().Format(time.RFC3339),
		Demo: demo, Clients: make([]string, 1), Operators: make([]string, 1), Protocol: client.NewestProtocol(), Params: client.NewGenesisParams(pbft.Defaults())}
	for id, member := range members {
		address, zone, _ := strings.Cut(member, "@")
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			host, port = strings.Trim(address, "[]"), strconv.Itoa(defaultPort)
		}
		if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 || host == "" || strings.ContainsAny(host, " /") {
			return nil, usage("write HOST, HOST:PORT or HOST:PORT@ZONE, ports from 1 to 65535", "%q is not a valid node address", member)
		}
		g.Nodes = append(g.Nodes, client.GenesisNode{ID: id, Address: net.JoinHostPort(host, port), Zone: zone})
	}
	return g, nil
}

// makeCluster makes all keys and writes the whole folder, or nothing of it.
func makeCluster(dir string, g *client.Genesis) error {
	return genesisUsage(node.CreateCluster(dir, g))
}

// genesisUsage makes an invalid cluster configuration a usage error.
func genesisUsage(err error) error {
	var e *client.Error
	if errors.Is(err, node.ErrInvalidGenesis) && errors.As(err, &e) {
		return usage(e.Next, "%s", e.Cause)
	}
	return err
}

func nodeFolder(id int) string { return "node-" + strconv.Itoa(id) }

func (a *app) tellCluster(dir string, g *client.Genesis) error {
	n := foundingSize(g)
	if a.format == "json" {
		return writeJSON(a.out, reportInit(dir, g))
	}
	fmt.Fprintf(a.out, "created cluster %q (%s) in %s: %d nodes, %s\n", g.Name, g.ID(), dir, len(g.Nodes), describeTolerance(g))
	for _, member := range g.Nodes {
		folder := filepath.Join(dir, nodeFolder(member.ID))
		machine, err := machineid.Read(folder)
		if err != nil {
			return err
		}
		if host, _, _ := net.SplitHostPort(member.Address); net.ParseIP(host).IsLoopback() {
			fmt.Fprintf(a.out, "  node %d at %s: %s\n", member.ID, member.Address, startAdvice(machine, folder))
			continue
		}
		fmt.Fprintf(a.out, "  node %d at %s: copy %s to its host and %s\n", member.ID, member.Address, folder, startAdvice(machine, nodeFolder(member.ID)))
	}
	fmt.Fprintf(a.out, "applications use %s; keep %s offline\n", filepath.Join(dir, "client"), filepath.Join(dir, "operator"))
	a.warnSmall(n)
	return nil
}

// warnSmall says loudly what a small cluster does not survive.
func (a *app) warnSmall(n quorum.Size) {
	if n.F() == 0 {
		fmt.Fprintf(a.err, "WARNING: a cluster of %d nodes tolerates no faults (f = 0). Use 4 or more to tolerate one.\n", n)
	}
}

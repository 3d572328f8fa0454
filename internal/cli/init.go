package cli

import (
	"cmp"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/hostcmd"
)

const initHelp = `Init creates --dir with these directories in it:

  node-0, node-1, ...  one per node
  client               for applications and commands; --clients adds client-1, ...
  operator             for changes to the cluster, upgrades and recovery

Move each node directory to its host, leaving no copy, and run tagma start there.
Keep every key.pem secret: it is the credential of that node, client or operator.

Every client may write and get proofs. The first also has admin, unless the nodes belong
to several organisations, or --from names several operators. See tagma help client add.

Without --group-size, all nodes form one group: each stores all data and executes every
write. A put costs a group of 16 about three times as much as a group of 4.

To survive the outage of one of three zones, give each zone at least two nodes, and
use --group-size 6. The nodes are numbered in the order that you give, and the cluster
spreads every group over the zones. Init warns if the outage of one would stop a group.

With --from, init creates no keys. It assembles genesis.json from public parts that
their owners made with tagma keygen, so that no party ever holds another's key.`

const initExamples = `  tagma init --dir shop --node a.example.org --node b.example.org@east --node c.example.org:7401 --node d.example.org
  tagma init --dir test --nodes 4 --base-port 9000 --demo
  tagma init --dir large --nodes 8 --group-size 4 --set view-timeout=1s
  tagma init --dir region --nodes 6 --zones a,b,c --group-size 6
  tagma init --dir shared --threshold 3 --from parts/*.txt`

func (a *app) initCmd() *cobra.Command {
	var dir, name string
	var count, basePort, clients, machineVersion int
	var members, parts []string
	var demo, renewal bool
	var layout foundingFlags
	cmd := &cobra.Command{
		Use:     "init --dir D (--nodes N | --node HOST[:PORT][@ZONE] ... | --from PART ...)",
		Short:   "Create the keys, genesis and directories of a new cluster",
		Long:    initHelp,
		Example: initExamples,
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
			if _, err := layout.Size(count); count > 0 && err != nil {
				return err
			}
			members = append(members, localAddresses(count, basePort)...)
			if path, err := filepath.Abs(dir); err == nil && name == "" {
				name = filepath.Base(path)
			}
			g, err := founding.Plan(name, demo, members)
			if err = cmp.Or(err, checkPermanent(a.machine, layout.Settings)); err != nil {
				return err
			}
			if g.MachineVersion, err = a.firstMachineVersion(cmd, machineVersion); err != nil {
				return err
			}
			outcome.Watch(cmd.Context(), filepath.Clean(dir))
			if g.Renewal = renewal; len(parts) > 0 {
				return a.initFromParts(cmd, filepath.Clean(dir), g, append(parts, moreParts...), &layout)
			}
			if err := layout.Apply(g); err != nil {
				return err
			}
			if g.Clients = make([]string, max(1, min(clients, directory.MaxClients))); len(g.Clients) != clients {
				return usage(fmt.Sprintf("give 1 to %d", directory.MaxClients), "--clients is %d", clients)
			}
			if err := founding.Create(dir, g); err != nil {
				return err
			}
			return a.tellCluster(dir, g)
		},
	}
	layout.register(cmd)
	f := cmd.Flags()
	f.StringVar(&dir, "dir", "", "`directory` to create")
	f.StringVar(&name, "name", "", "display `name` of the cluster (default: the directory's name)")
	f.IntVar(&count, "nodes", 0, "`number` of nodes, all on this computer")
	f.IntVar(&basePort, "base-port", founding.DefaultPort, "with --nodes, node i listens on this `port` plus i")
	f.StringArrayVar(&members, "node", nil, "`HOST[:PORT][@ZONE]` of a node; repeat for each")
	f.StringArrayVar(&parts, "from", nil, "assemble a genesis from this public `part` and those that follow it")
	f.BoolVar(&renewal, "renewal", true, "allow nodes to rotate their own keys, and so to rejoin after data loss")
	f.IntVar(&clients, "clients", 1, "`number` of client directories, each with a key of its own")
	f.IntVar(&machineVersion, "machine", 0, "`version` of a custom state machine to start with (default: this program's newest)")
	f.BoolVar(&demo, "demo", false, "allow nodes to be started with --byzantine")
	return cmd
}

func localAddresses(count, basePort int) (addresses []string) {
	for i := range count {
		addresses = append(addresses, fmt.Sprintf("127.0.0.1:%d", basePort+i))
	}
	return addresses
}

func (a *app) tellCluster(dir string, g *client.Genesis) error {
	if a.format == "json" {
		return writeJSON(a.out, reportInit(dir, g))
	}
	fmt.Fprintf(a.out, "created cluster %q (%s) in %s: %d nodes, %s\n", g.Name, g.ID(), dir, len(g.Nodes), founding.DescribeTolerance(g))
	addresses := founding.Addresses(g)
	for _, member := range g.Nodes {
		folder := filepath.Join(dir, founding.NodeDir(member.ID))
		next := folder
		if g.Recovered == nil { // otherwise package recovercmd knows which hosts have an old node
			machine, err := machineid.Read(folder)
			if err != nil {
				return err
			}
			next = a.startAdvice(machine, hostcmd.Node{Dir: folder, Address: member.Address, Shares: hostcmd.SharesHost(member.Address, addresses)})
		}
		fmt.Fprintf(a.out, "  node %d at %s: %s\n", member.ID, member.Address, next)
	}
	if operator := filepath.Join(dir, "operator"); g.Recovered == nil {
		fmt.Fprintf(a.out, "applications use %s; keep %s offline\n", filepath.Join(dir, "client"), operator)
		organisations, err := founding.OrganisationAdvice(g)
		if err != nil {
			return err
		}
		fmt.Fprint(a.err, organisations)
	} else if files.HasKey(operator) { // applications and operators keep their directories
		fmt.Fprintf(a.out, "%s has the same key as the old operator directory; keep it offline, or delete it later\n", operator)
	}
	a.warnLayout(g)
	return nil
}

// startAdvice does not send a program with its own machine to the package's unit, which runs tagma.
func (a *app) startAdvice(id machineid.ID, n hostcmd.Node) string {
	dir := n.Dir
	switch {
	case a.machine == nil:
		return governance.StartAdvice(id, n)
	case hostcmd.IsLocal(n.Address):
		return a.fitAdvice("run `tagma start " + shell.Path(dir) + "`")
	}
	return a.fitAdvice("copy " + shell.Path(dir) + " to its host and run `tagma start " + shell.Path(filepath.Base(dir)) + "`; for systemd, see docs/operating/deploy.md#run-your-own-service")
}

// warnLayout says loudly what a cluster does not survive.
func (a *app) warnLayout(g *client.Genesis) {
	if text := founding.ZoneAdvice(g); text != "" {
		fmt.Fprintln(a.err, text)
	}
	if text := founding.HostAdvice(g); text != "" {
		fmt.Fprintln(a.err, text)
	}
	if n := founding.GroupSize(g); n.F() == 0 {
		fmt.Fprintf(a.err, "WARNING: a cluster of %d nodes tolerates no faults (f = 0). Use 4 or more to tolerate one.\n", n)
	}
	if text := founding.SizeAdvice(g); text != "" {
		fmt.Fprintln(a.err, text)
	}
}

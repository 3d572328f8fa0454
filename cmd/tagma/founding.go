package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/quorum"
)

// maxFounders bounds the nodes of a genesis, so that its file stays readable by nodes.
const maxFounders = 1000

// foundingFlags are the options of a new cluster that init and demo share.
type foundingFlags struct {
	settings, zones, organisations  []string
	groupSize, operators, threshold int
}

var foundingFlagNames = []string{"set", "zones", "organisations", "group-size", "operators", "threshold"}

func (o *foundingFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVar(&o.settings, "set", nil, "`NAME=VALUE` of a cluster parameter, as for tagma config set; may be repeated")
	f.StringSliceVar(&o.zones, "zones", nil, "comma-separated `names` of zones, given to the nodes in turn")
	f.StringSliceVar(&o.organisations, "organisations", nil, "comma-separated `names` of organisations, given to the nodes in turn")
	f.IntVar(&o.groupSize, "group-size", 0, "`number` of replicas in each group (default: one group of all nodes)")
	f.IntVar(&o.operators, "operators", 1, "`number` of operator directories, each with a key of its own")
	f.IntVar(&o.threshold, "threshold", 0, "`number` of operators that must sign a command (default: a majority)")
}

// size returns the size of the groups in a cluster of so many nodes.
func (o *foundingFlags) size(nodes int) (quorum.Size, error) {
	n := quorum.Size(cmp.Or(o.groupSize, nodes))
	switch {
	case o.groupSize == 0 && !n.Valid():
		return 0, usage("use 4 nodes to tolerate one faulty node, 7 to tolerate two, or --group-size for several groups", "a cluster has 1 to %d nodes, not %d", quorum.MaxN, nodes)
	case !n.Valid() || int(n) > nodes:
		return 0, usage(fmt.Sprintf("give 1 to %d, and no more than there are nodes", quorum.MaxN), "--group-size is %d with %d nodes", n, nodes)
	case nodes > maxFounders:
		return 0, usage("add the others later with `tagma node add`", "a cluster starts with at most %d nodes, not %d", maxFounders, nodes)
	}
	return n, nil
}

// apply writes the options into a genesis that has its nodes.
func (o *foundingFlags) apply(g *client.Genesis) error {
	if o.operators < 1 || o.operators > maxClients {
		return usage(fmt.Sprintf("give 1 to %d", maxClients), "--operators is %d", o.operators)
	}
	g.Operators = append(g.Operators, make([]string, o.operators-1)...)
	switch k := cmp.Or(o.threshold, len(g.Operators)/2+1); {
	case k < 1 || k > len(g.Operators):
		return usage("give a number from 1 to the number of operators", "--threshold is %d with %d operators", k, len(g.Operators))
	case k > 1:
		g.Threshold = k
	}
	for _, text := range o.settings {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return usage("write NAME=VALUE, such as view-timeout=2s", "--set %q has no value", text)
		}
		policy := directory.FirstPolicy(g.Protocol)
		if err := policy.Set(name, value); err != nil {
			return usage("see `tagma config set --help`", "--set: %v", err)
		}
		if g.Settings == nil {
			g.Settings = map[string]string{}
		}
		g.Settings[name] = value
	}
	return o.layOut(g)
}

func (o *foundingFlags) layOut(g *client.Genesis) error {
	size, err := o.size(len(g.Nodes))
	if err != nil {
		return err
	}
	nodes := make([]directory.Identity, len(g.Nodes))
	for id := range g.Nodes {
		n := &g.Nodes[id]
		n.Zone, n.Organisation = cmp.Or(n.Zone, inTurn(o.zones, id)), cmp.Or(n.Organisation, inTurn(o.organisations, id))
		nodes[id].Address, nodes[id].Zone, nodes[id].Organisation = n.Address, n.Zone, n.Organisation
		if err := (&files.Part{Role: directory.NodeKey, Identity: nodes[id]}).Check(); err != nil {
			return usage("see `tagma init --help`", "node %d: %v", id, err)
		}
	}
	if int(size) < len(nodes) {
		for _, x := range planner.Layout(nodes, int(size)) {
			g.Groups = append(g.Groups, files.GenesisGroup{ID: x.ID, Nodes: x.Nodes, Ranges: x.Ranges})
		}
	}
	return nil
}

func inTurn(names []string, i int) string {
	if len(names) == 0 {
		return ""
	}
	return names[i%len(names)]
}

// checkExisting refuses options that would be ignored because the demo's cluster exists.
func (o *foundingFlags) checkExisting(cmd *cobra.Command, have *client.Genesis) error {
	if !slices.ContainsFunc(foundingFlagNames, cmd.Flags().Changed) {
		return nil
	}
	want := *have
	want.Nodes, want.Operators, want.Threshold, want.Groups, want.Settings = nil, make([]string, 1), 0, nil, nil
	for _, n := range have.Nodes {
		want.Nodes = append(want.Nodes, client.GenesisNode{ID: n.ID, Key: n.Key, Address: n.Address})
	}
	if err := o.apply(&want); err != nil {
		return err
	}
	if copy(want.Operators, have.Operators); want.ID() != have.ID() {
		return usage("leave them out, or add --fresh to delete that cluster and its data", "the cluster in --dir was created with other values of --%s", strings.Join(foundingFlagNames, ", --"))
	}
	return nil
}

// foundingSize returns the size of a genesis' groups.
func foundingSize(g *client.Genesis) quorum.Size {
	if len(g.Groups) > 0 {
		return quorum.Size(len(g.Groups[0].Nodes))
	}
	return quorum.Size(len(g.Nodes))
}

func describeTolerance(g *client.Genesis) string {
	n := foundingSize(g)
	if len(g.Groups) > 1 {
		return fmt.Sprintf("%d groups of %d, each tolerating %d faulty", len(g.Groups), n, n.F())
	}
	return fmt.Sprintf("tolerating %d faulty", n.F())
}

// describeGenesis lists whom a genesis trusts, for a founder to review.
func describeGenesis(g *client.Genesis) (string, error) {
	f, err := files.Founding(g)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	fmt.Fprintf(&text, "cluster %q: %d nodes, %s; commands need %d of %d operators\n", g.Name, len(g.Nodes), describeTolerance(g), f.Threshold, len(f.Operators))
	for id, n := range f.Nodes {
		fmt.Fprintf(&text, "  %s  node %d at %s, organisation %q, zone %q\n", n.Key, id, n.Address, n.Organisation, n.Zone)
	}
	for _, o := range f.Operators {
		fmt.Fprintf(&text, "  %s  operator %q\n", o.Key, o.Name)
	}
	for _, c := range f.Policy.Clients {
		fmt.Fprintf(&text, "  %s  client %q: %s", c.Key, c.Name, strings.Join(c.Rights.Names(), ", "))
		if len(c.Keyspaces) > 0 {
			fmt.Fprintf(&text, " in the keyspaces %q", c.Keyspaces)
		}
		text.WriteString("\n")
	}
	for _, name := range slices.Sorted(maps.Keys(g.Settings)) {
		fmt.Fprintf(&text, "  %s = %s\n", name, g.Settings[name])
	}
	if g.Demo {
		text.WriteString("WARNING: this is a demo cluster, whose nodes may be told to misbehave\n")
	}
	return text.String() + concentrationWarning(f) + "cluster ID " + clusterID(g) + "\n", nil
}

// concentrationWarning names an organisation that could break a group on its own.
func concentrationWarning(f *directory.Founding) string {
	for _, g := range f.Groups {
		seats, tolerated := map[string]int{}, quorum.Size(len(g.Nodes)).F()
		for _, id := range g.Nodes {
			name := f.Nodes[id].Organisation
			if seats[name]++; name != "" && seats[name] > tolerated {
				return fmt.Sprintf("WARNING: organisation %q runs more replicas of group %d than the %d that may be faulty\n", name, g.ID, tolerated)
			}
		}
	}
	return ""
}

// initFromParts writes only a genesis: the keys stay with the owners of the parts.
func (a *app) initFromParts(cmd *cobra.Command, dir string, g *client.Genesis, paths []string, founding *foundingFlags) (err error) {
	for _, name := range []string{"nodes", "node", "base-port", "clients", "operators", "zones", "organisations"} {
		if cmd.Flags().Changed(name) {
			return usage("leave it out: the parts define all nodes, clients and operators", "--%s cannot be used with --from", name)
		}
	}
	parts := make([]*files.Part, len(paths))
	for i, path := range paths {
		if parts[i], err = files.ReadPart(path); err != nil {
			return err
		}
	}
	if err := cmp.Or(files.Assemble(g, parts), founding.apply(g)); err != nil {
		return err
	}
	if _, err := g.Config(); err != nil {
		return usage("see `tagma init --help`", "invalid cluster configuration: %v", err)
	}
	summary, err := describeGenesis(g)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, client.GenesisFile)
	if err := cmp.Or(os.MkdirAll(dir, 0o755), files.WriteFile(path, g.Encode(), 0o644)); err != nil {
		return advice.Refuse("name another directory with --dir", "%v", err)
	}
	a.warnSmall(foundingSize(g))
	return a.tell(reportInit(dir, g), "%swrote %s; the owner of each part installs it with `tagma adopt`", summary, path)
}

// initReport is the output of `init -w json`.
type initReport struct {
	Format  int    `json:"format"`
	Dir     string `json:"dir"`
	Cluster string `json:"cluster"`
	N       int    `json:"n"` // of each group
	F       int    `json:"f"`
	Nodes   int    `json:"nodes"`
	Groups  int    `json:"groups"`
}

func reportInit(dir string, g *client.Genesis) initReport {
	n := foundingSize(g)
	return initReport{1, dir, clusterID(g), int(n), n.F(), len(g.Nodes), max(1, len(g.Groups))}
}

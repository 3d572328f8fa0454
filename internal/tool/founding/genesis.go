package founding

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/node"
)

// Limits and defaults of a new cluster.
const (
	DefaultPort  = 7400
	MaxOperators = 64   // that are added at once
	maxFounders  = 1000 // nodes of a genesis, so that its file stays readable by nodes

	// ShardBytes is small enough for a shard to move in minutes. It has to be part of the
	// genesis, because the larger default of existing clusters decides replicated results.
	ShardBytes   = "1GiB"
	shardSetting = directory.ShardBytesName + "=" + ShardBytes
)

// Options lay out a new cluster.
type Options struct {
	Settings             []string // NAME=VALUE
	Zones, Organisations []string // given to the nodes in turn
	GroupSize            int      // 0: one group of all nodes
	Operators            int
	Threshold            int // 0: a majority
}

// Plan makes a genesis without keys for the given members and one client.
func Plan(name string, demo bool, members []string) (*client.Genesis, error) {
	g := &client.Genesis{Format: client.GenesisFormat, Name: name, Created: time.Now().UTC().Format(time.RFC3339),
		Demo: demo, Clients: make([]string, 1), Operators: make([]string, 1), Protocol: client.NewestProtocol(), Params: client.DefaultGenesisParams()}
	for id, member := range members {
		address, zone, _ := strings.Cut(member, "@")
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			host, port = strings.Trim(address, "[]"), strconv.Itoa(DefaultPort)
		}
		if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 || host == "" || strings.ContainsAny(host, " /") {
			return nil, advice.Usage("write HOST, HOST:PORT or HOST:PORT@ZONE, ports from 1 to 65535", "%q is not a valid node address", member)
		}
		g.Nodes = append(g.Nodes, client.GenesisNode{ID: id, Address: net.JoinHostPort(host, port), Zone: zone})
	}
	return g, nil
}

// Size returns the size of the groups in a cluster of so many nodes.
func (o *Options) Size(nodes int) (quorum.Size, error) {
	n := quorum.Size(cmp.Or(o.GroupSize, nodes))
	switch {
	case o.GroupSize == 0 && !n.Valid():
		return 0, advice.Usage("use 4 nodes to tolerate one faulty node, 7 to tolerate two, or --group-size for several groups", "a cluster has 1 to %d nodes, not %d", quorum.MaxN, nodes)
	case !n.Valid() || int(n) > nodes:
		return 0, advice.Usage(fmt.Sprintf("give 1 to %d, and no more than there are nodes", quorum.MaxN), "--group-size is %d with %d nodes", n, nodes)
	case nodes > maxFounders:
		return 0, advice.Usage("add the others later with `tagma node add`", "a cluster starts with at most %d nodes, not %d", maxFounders, nodes)
	}
	return n, nil
}

// Apply writes the options into a genesis that has its nodes.
func (o *Options) Apply(g *client.Genesis) error {
	return o.apply(g, slices.Concat([]string{shardSetting}, o.Settings))
}

func (o *Options) apply(g *client.Genesis, settings []string) error {
	if o.Operators < 1 || o.Operators > MaxOperators {
		return advice.Usage(fmt.Sprintf("give 1 to %d", MaxOperators), "--operators is %d", o.Operators)
	}
	g.Operators = append(g.Operators, make([]string, o.Operators-1)...)
	switch k := cmp.Or(o.Threshold, len(g.Operators)/2+1); {
	case k < 1 || k > len(g.Operators):
		return advice.Usage("give a number from 1 to the number of operators", "--threshold is %d with %d operators", k, len(g.Operators))
	case k > 1:
		g.Threshold = k
	}
	for _, text := range settings {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return advice.Usage("write NAME=VALUE, such as view-timeout=2s", "--set %q has no value", text)
		}
		if name == directory.LegacyLoginsName {
			if err := CheckLegacyLogins(value); err != nil {
				return advice.Usage("see `tagma config set --help`", "--set: %v", err)
			}
		}
		policy := directory.FirstPolicy(g.Protocol)
		if err := policy.Set(name, value); err != nil {
			return advice.Usage("see `tagma config set --help`", "--set: %v", err)
		}
		if g.Settings == nil {
			g.Settings = map[string]string{}
		}
		g.Settings[name] = value
	}
	return o.layOut(g)
}

// CheckLegacyLogins refuses every value of that setting but off. The directory also
// accepts on, because logs hold such commands.
func CheckLegacyLogins(value string) error {
	if value != "off" {
		return fmt.Errorf("%s can only be set to off, because no supported client needs such logins", directory.LegacyLoginsName)
	}
	return nil
}

func (o *Options) layOut(g *client.Genesis) error {
	size, err := o.Size(len(g.Nodes))
	if err != nil {
		return err
	}
	nodes := make([]directory.Identity, len(g.Nodes))
	for id := range g.Nodes {
		n := &g.Nodes[id]
		n.Zone, n.Organisation = cmp.Or(n.Zone, inTurn(o.Zones, id)), cmp.Or(n.Organisation, inTurn(o.Organisations, id))
		nodes[id].Address, nodes[id].Zone, nodes[id].Organisation = n.Address, n.Zone, n.Organisation
		if err := (&files.Part{Role: directory.NodeKey, Identity: nodes[id]}).Check(); err != nil {
			return advice.Usage("see `tagma init --help`", "node %d: %v", id, err)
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

// Matches reports whether the options would make the cluster of an existing genesis.
func (o *Options) Matches(have *client.Genesis) (bool, error) {
	want := *have
	want.Nodes, want.Operators, want.Threshold, want.Groups, want.Settings = nil, make([]string, 1), 0, nil, nil
	for _, n := range have.Nodes {
		want.Nodes = append(want.Nodes, client.GenesisNode{ID: n.ID, Key: n.Key, Address: n.Address})
	}
	settings := o.Settings
	if have.Settings[directory.ShardBytesName] == ShardBytes { // an old genesis lacks it
		settings = slices.Concat([]string{shardSetting}, settings)
	}
	if err := o.apply(&want, settings); err != nil {
		return false, err
	}
	copy(want.Operators, have.Operators)
	return want.ID() == have.ID(), nil
}

// Assemble completes g from the public parts in paths, and writes only the genesis into
// dir: the keys stay with the owners of the parts.
func (o *Options) Assemble(dir string, g *client.Genesis, paths []string) (err error) {
	parts := make([]*files.Part, len(paths))
	for i, path := range paths {
		if parts[i], err = files.ReadPart(path); err != nil {
			return err
		}
	}
	if err := cmp.Or(files.Assemble(g, parts), o.Apply(g)); err != nil {
		return err
	}
	withholdAdmin(g, severalOrganisations(g) || len(g.Operators) > 1, func(i int) string { return g.Clients[i] })
	if _, err := g.Config(); err != nil {
		return advice.Usage("see `tagma init --help`", "invalid cluster configuration: %v", err)
	}
	if _, err := files.Founding(g); err != nil {
		return err
	}
	if err := cmp.Or(asowner.MkdirAll(dir, 0o755), files.WriteFile(filepath.Join(dir, client.GenesisFile), g.Encode(), 0o644)); err != nil {
		return advice.Refuse("name another directory with --dir", "%v", err)
	}
	return nil
}

// Create makes all keys and writes the whole folder, or nothing of it.
func Create(dir string, g *client.Genesis) error {
	withholdAdmin(g, severalOrganisations(g), files.ClientDirName)
	return AsUsage(node.CreateCluster(dir, g))
}

// AsUsage makes an invalid cluster configuration a usage error.
func AsUsage(err error) error {
	var e *client.Error
	if errors.Is(err, node.ErrInvalidGenesis) && errors.As(err, &e) {
		return advice.Usage(e.Next, "%s", e.Cause)
	}
	return err
}

// NodeDir is the name of a node's directory within that of its cluster.
func NodeDir(id int) string { return "node-" + strconv.Itoa(id) }

package files

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Assemble makes the owners of public parts the nodes, clients and operators of a
// genesis. Organisations take turns for node IDs, because the first nodes form group 0.
func Assemble(g *Genesis, parts []*Part) error {
	g.Nodes, g.Clients, g.Operators, g.Identities = nil, nil, nil, map[string]GenesisIdentity{}
	turns := map[string]int{}
	for i, p := range parts {
		if slices.ContainsFunc(parts[:i], func(q *Part) bool { return q.Key == p.Key || p.Name != "" && q.Role == p.Role && q.Name == p.Name }) {
			return advice.Refuse("give each part once, and choose distinct names with `tagma keygen --name`", "part %d repeats the key or name of an earlier %s", i+1, RoleNames[p.Role])
		}
		key := p.Key.String()
		switch p.Role {
		case directory.NodeKey:
			g.Nodes = append(g.Nodes, GenesisNode{ID: turns[p.Organisation], Key: key, Address: p.Address, Zone: p.Zone, Organisation: p.Organisation})
			turns[p.Organisation]++
		case directory.ClientKey:
			g.Clients = append(g.Clients, key)
		case directory.OperatorKey:
			g.Operators = append(g.Operators, key)
		}
		if p.Name != "" {
			g.Identities[key] = GenesisIdentity{Name: p.Name}
		}
	}
	slices.SortStableFunc(g.Nodes, func(a, b GenesisNode) int { return a.ID - b.ID })
	for id := range g.Nodes {
		g.Nodes[id].ID = id
	}
	if len(g.Nodes) == 0 || len(g.Operators) == 0 {
		return advice.Refuse("create them with `tagma keygen node` and `tagma keygen operator`", "a cluster needs nodes and operators, and the parts name %d and %d", len(g.Nodes), len(g.Operators))
	}
	return nil
}

// Listed returns what a genesis says about a key, as an unsigned part, and the ID of
// a node. The role is Unknown if the key is absent, and the ID is -1 unless it is a node's.
func Listed(g *Genesis, key string) (p Part, node int) {
	p.Name = g.Identities[key].Name
	node = slices.IndexFunc(g.Nodes, func(n GenesisNode) bool { return n.Key == key })
	switch {
	case node >= 0:
		n := g.Nodes[node]
		p.Role, p.Address, p.Zone, p.Organisation = directory.NodeKey, n.Address, n.Zone, n.Organisation
	case slices.Contains(g.Clients, key):
		p.Role = directory.ClientKey
	case slices.Contains(g.Operators, key):
		p.Role = directory.OperatorKey
	}
	return p, node
}

// CheckGroupSize refuses a group size at which the genesis' parameters would not work.
func CheckGroupSize(g *Genesis, n quorum.Size) error {
	if err := g.Params.check(n); err != nil {
		return advice.Refuse("choose a smaller size", "the genesis does not allow groups of %d replicas: %w", n, err)
	}
	return nil
}

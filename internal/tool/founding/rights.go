package founding

import (
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// severalOrganisations reports whether the nodes of a genesis belong to more than one.
func severalOrganisations(g *client.Genesis) bool {
	return slices.ContainsFunc(g.Nodes, func(n client.GenesisNode) bool { return n.Organisation != g.Nodes[0].Organisation })
}

// withholdAdmin leaves admin only to the first client of a new cluster, and to none if several parties share that.
// identity returns the key of a client's entry in g.Identities.
func withholdAdmin(g *client.Genesis, shared bool, identity func(client int) string) {
	for i := range g.Clients {
		if i == 0 && !shared {
			continue
		}
		if g.Identities == nil {
			g.Identities = map[string]client.GenesisIdentity{}
		}
		x := g.Identities[identity(i)]
		x.Rights = directory.FounderRights.Names()
		g.Identities[identity(i)] = x
	}
}

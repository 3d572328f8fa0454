package admin

import (
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/transport"
)

// Identity returns the key for further links to the cluster. They use the coordinators' tunnels
// to reach the nodes that this host cannot.
func (c *Conn) Identity() (*transport.Identity, error) {
	known := c.share()
	identity, err := c.key.Identity(c.Genesis().ID())
	if err != nil {
		return nil, err
	}
	if known.Head.IsOperator(c.key.Public()) {
		identity = identity.Protected()
	}
	return identity.Through(route.CoordinatorAddresses(known, c.coordinators, c.addresses)...), nil
}

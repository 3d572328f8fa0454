package main

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/transport"
)

// clusterMachine asks the nodes which state machine they run. It returns the zero
// ID if they do not say.
func (c *change) clusterMachine(ctx context.Context) (machineid.ID, error) {
	identity, err := transport.NewIdentity(c.key)
	if err != nil {
		return machineid.ID{}, err
	}
	asking, cancel := context.WithTimeout(ctx, min(c.timeout, client.DefaultTimeout))
	defer cancel()
	root := c.conn.Roster(0)
	return machineid.Group{Config: root.Config, Members: root.Members, Identity: identity}.Ask(asking), nil
}

// startAdvice says how to start the node in dir.
func startAdvice(id machineid.ID, dir string) string {
	if id.Accepts(machineid.ID{Kind: machineid.KeyValue}) {
		return "run `tagma start " + dir + "`"
	}
	return "start " + dir + " with its own program, which runs " + id.Describe()
}

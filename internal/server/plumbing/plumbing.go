//nolint:staticcheck // SA1019: the names are deprecated only for applications.
package plumbing

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/tablehooks"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// ControlPlane gives access to a client's links and routes.
type ControlPlane = client.ControlPlane

// Tables has the operations on tables that package client does not export.
var Tables = tablehooks.Registered[*client.Client, *client.Table]()

// Soon returns ctx with the client's timeout for each operation; see [client.Client.Soon].
func Soon(ctx context.Context, c *client.Client) context.Context { return c.Soon(ctx) }

// Beyond waits until the keyspace's revision is above after; see [client.Client.Beyond].
func Beyond(ctx context.Context, c *client.Client, after int64) (revision int64, err error) {
	return c.Beyond(ctx, after)
}

// Closings returns what ended the epochs of group 0; see [client.Client.Closings].
func Closings(c *client.Client) []*message.Closing { return c.Closings() }

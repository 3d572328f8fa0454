package machineid

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/plumbing"
	"github.com/tagma-db/tagma/machine"
)

// ResetQuery is the read of the cluster keyspace that a node answers with ResetAnswer.
// Nodes before v0.6 refuse it.
const ResetQuery = "machine resets access?"

// ResetAnswer says whether m can carry out `tagma keyspace reset-access`.
func ResetAnswer(m machine.Machine) []byte {
	if _, resets := m.(machine.AccessResetter); resets {
		return []byte("yes")
	}
	return []byte("no")
}

// OfCluster returns the ID that f+1 members of c's group report, or the zero ID. Unlike
// Group.Ask, it uses the client's own links.
func OfCluster(ctx context.Context, c *client.Client) ID {
	return Parse(string(plumbing.ControlPlane{Client: c}.Query(ctx, []byte(Query))))
}

// CannotResetAccess reports whether f+1 members of c's group say that their machine is no machine.AccessResetter.
func CannotResetAccess(ctx context.Context, c *client.Client) bool {
	return string(plumbing.ControlPlane{Client: c}.Query(ctx, []byte(ResetQuery))) == "no"
}

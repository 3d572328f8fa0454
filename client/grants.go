package client

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// RequireAdmin returns an error around ErrDenied if the replicas say that the client key lacks admin in its keyspace, and
// any other error if they say nothing. It lets a task of several steps refuse before its first change, and asks about no user.
func (p ControlPlane) RequireAdmin(ctx context.Context) error {
	_, err := p.Client.Execute(p.Client.soon(ctx), kv.CheckAdmin())
	if _, answered := errors.AsType[kv.Code](err); answered && !errors.Is(err, ErrDenied) {
		return nil
	}
	return err
}

// Grants returns the client key's rights in its keyspace, by the newest policy that it knows. It is a hint, and does not
// wait for the network.
func (p ControlPlane) Grants() machine.Grants { return p.Client.conn.Grants() }

// explainGrants turns the refusal for a missing right into an error that names it, and returns any other error unchanged.
func (c *Client) explainGrants(reply kv.Reply, err error) error {
	if missing, ok := reply.(kv.MissingRight); ok {
		return c.conn.NoRight(missing)
	}
	return err
}

package client

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/kv"
)

// RequireErase fails unless the replicas would let the client erase the history of its keyspace: the key needs admin, the user
// needs the root role, and the keyspace must not be permanent. It lets a task of several steps refuse before its first change.
func (p ControlPlane) RequireErase(ctx context.Context) error {
	_, err := p.Client.Execute(p.Client.soon(ctx), kv.CheckErase())
	return err
}

// mayNotErase reports whether an operation was refused for a missing right or a permanent keyspace.
func mayNotErase(err error) bool {
	return errors.Is(err, ErrDenied) || errors.Is(err, kv.CodePermanent)
}

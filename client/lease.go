package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/kv"
)

// Lease is a granted lease. Keys that are put with its ID are deleted when it
// expires or is revoked.
type Lease struct {
	ID       int64
	TTL      int64 // seconds, as granted: at least kv.MinTTL
	Revision int64 // of the keyspace when the lease was granted
}

// Grant creates a lease that expires after ttlSeconds unless [Client.Keep] keeps
// it alive. It is safe to retry after an unknown outcome: the first grant may
// still take effect, but that lease holds no keys and expires.
func (c *Client) Grant(ctx context.Context, ttlSeconds int64) (Lease, error) {
	id := 1 + rand.Int64N(1<<62)
	asked := time.Now()
	reply, revision, err := execute[kv.LeaseReply](ctx, c, kv.Grant{ID: id, TTL: ttlSeconds})
	if err != nil {
		return Lease{}, err
	}
	c.conn.LastGrant.Store(&conn.Grant{ID: id, Until: asked.Add(time.Duration(reply.TTL) * time.Second)})
	return Lease{ID: id, TTL: reply.TTL, Revision: revision}, nil
}

// Revoke ends a lease, deletes its keys and returns the keyspace's revision. The
// error wraps kv.CodeLeaseNotFound if the lease has already ended.
func (c *Client) Revoke(ctx context.Context, id int64) (revision int64, err error) {
	_, revision, err = execute[kv.LeaseReply](ctx, c, kv.Revoke{ID: id})
	return revision, err
}

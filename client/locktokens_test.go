package client

import (
	"context"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// The leases fall, so that the order of the keys is the opposite of that of the holders.
func TestEachHolderOfALockHasAHigherToken(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	c := m.client(firstKey, unlimited)
	var last Held
	for lease := int64(4); lease > 0; lease-- {
		_, err := c.Execute(ctx, kv.Grant{ID: lease, TTL: 60})
		m.must(err)
		waited := false
		held, err := c.Lock(ctx, "lock", lease, nil, func(ctx context.Context, _ int64, yield func([]Revision) error) error {
			waited = true
			_, err := c.Execute(ctx, kv.Revoke{ID: lease + 1})
			m.must(err)
			return yield([]Revision{{Events: []kv.Event{{Deleted: true, KV: kv.KV{Key: last.Key}}}}})
		})
		m.must(err)
		if held.Created <= last.Created || waited != (last.Key != nil) {
			t.Fatalf("lease %d got the token %d after %d; it waited: %t", lease, held.Created, last.Created, waited)
		}
		last = held
	}
}

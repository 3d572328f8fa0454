package mix

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// knowsGrants reports whether the program under test has that flag and the right admin, which the last release lacks.
func (t *turn) knowsGrants(ctx context.Context) bool {
	return strings.Contains(t.tagma(ctx, "client", "add", "--help").stdout, "--grant")
}

// exceedGrants has a key that may only create entries below one prefix try to do more.
func (t *turn) exceedGrants(ctx context.Context) error {
	keyspace, began := t.unique("granted"), model.Now()
	name := t.unique("creator")
	if err := t.tagma(ctx, "client", "add", "--out", name, "--grant", keyspace+":own/=create", "--wait").err(); err != nil {
		return err
	}
	defer t.tagma(ctx, "client", "revoke", name) // so that the policy stays small; the entry "clients" checks revocations
	c, err := client.Open(client.Options{Dir: t.path(name), Keyspace: keyspace, Timeout: 2 * time.Second})
	if err != nil {
		return err
	}
	defer c.Close()
	entry := kv.Put{Key: []byte("own/1")}
	_, revision, err := c.Put(ctx, entry)
	if err != nil {
		return err
	}
	op := pick[kv.Op](t.random, entry, kv.Put{Key: []byte("other/1")}, kv.Range{Interval: kv.Prefix([]byte("o"))},
		kv.DeleteRange{Interval: kv.Key(entry.Key)}, kv.Compact{Revision: revision})
	switch _, err = c.Execute(ctx, op); {
	case err == nil && !t.site.facts.RolledBack(began):
		return model.Revocation.Violated("a key that may only create entries has done a %T", op)
	case errors.Is(err, client.ErrDenied):
		return nil
	}
	return err
}

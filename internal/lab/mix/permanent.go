package mix

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// keepPermanent has a key with admin try to erase the history of a new permanent keyspace.
func (t *turn) keepPermanent(ctx context.Context) error {
	const prefix = "permanent"
	began := model.Now()
	if err := t.set(ctx, directory.PermanentName, prefix+"*"); err != nil {
		return err
	}
	defer t.start()()
	c, key := t.client.Keyspace(t.unique(prefix)), []byte("entry")
	_, first, err := c.Put(ctx, kv.Put{Key: key})
	if err != nil {
		return err
	}
	_, last, err := c.Delete(ctx, kv.DeleteRange{Interval: kv.Key(key)})
	if err != nil {
		return err
	}
	_, err = c.Execute(ctx, pick[kv.Op](t.random, kv.Compact{Revision: last}, kv.Drop{}))
	if err != nil && !errors.Is(err, kv.CodePermanent) {
		return err
	}
	_, _, err = c.Range(ctx, kv.Range{Interval: kv.Key(key), Revision: first})
	if errors.Is(err, kv.CodeCompacted) && !t.site.facts.RolledBack(began) {
		return model.Durability.Violated("a client has erased the history of a permanent keyspace: %v", err)
	}
	return err
}

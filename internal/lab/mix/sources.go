package mix

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/internal/lab/model"
)

// findLoad keeps reading one keyspace until the commands show its load. A keyspace that nobody uses must never have any.
func (t *turn) findLoad(ctx context.Context) error {
	type described struct{ Load float64 }
	busy, idle := t.unique("scrap"), t.unique("scrap")
	defer t.start()()
	return t.Patience.Require(ctx, model.Outcomes, "showing the load of a busy keyspace", func() error {
		for range 10 {
			if _, _, err := t.client.Keyspace(busy).Get(ctx, []byte("key")); err != nil {
				return err
			}
		}
		if k, _ := query[described](ctx, t, "keyspace", "describe", idle); k.Load > 0 {
			return model.Outcomes.Violated("keyspace %s is idle, but is shown with a load of %v", idle, k.Load)
		}
		k, err := query[described](ctx, t, "keyspace", "describe", busy)
		if err == nil && k.Load <= 0 {
			return errors.New("it has none")
		}
		return err
	})
}

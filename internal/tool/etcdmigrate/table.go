package etcdmigrate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// TablePages is Pages for the shards of t, which c has opened under a name and reads as user.
func (s Scratch) TablePages(ctx context.Context, c *client.Client, t *client.Table, name, user string, keys kv.Interval, yield func(kv.RangeReply, int64) error) error {
	var shards []*client.Client
	if one, err := t.Route(keys); err == nil {
		shards = append(shards, one)
	} else {
		for _, shard := range t.Keyspaces() {
			shards = append(shards, c.Keyspace(shard).As(user))
		}
	}
	// A shard by itself does not tell that its table was deleted, and may just be empty.
	stillExists := sync.OnceValue(func() error {
		now, err := c.Table(ctx, name)
		if err == nil && !slices.Equal(now.Keyspaces(), t.Keyspaces()) {
			return advice.Refuse("run dump again", "the table was deleted and created again during the dump")
		}
		return err
	})
	err := s.Pages(ctx, shards, keys, func(page kv.RangeReply, revision int64) error {
		if err := stillExists(); err != nil {
			return err
		}
		return yield(page, revision)
	})
	if errors.As(err, new(kv.Code)) {
		return cmp.Or(stillExists(), err)
	}
	return err
}

package etcdmigrate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"go.etcd.io/bbolt"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// TablePages is Pages for the shards of t, which c has opened under a name and reads as user.
func (s Scratch) TablePages(ctx context.Context, c *client.Client, t *client.Table, name, user string, keys kv.Interval, yield func(kv.RangeReply, int64) error) (err error) {
	// A shard by itself does not tell that its table was deleted, and may just be empty.
	stillExists := sync.OnceValue(func() error {
		now, err := c.Table(ctx, name)
		if err == nil && now.ID() != t.ID() {
			return advice.Refuse("run dump again", "the table was deleted and created again during the dump")
		}
		return err
	})
	checked := func(page kv.RangeReply, revision int64) error {
		if err := stillExists(); err != nil {
			return err
		}
		return yield(page, revision)
	}
	if one, across := t.Route(keys); across == nil {
		err = s.Pages(ctx, []*client.Client{one}, keys, checked)
	} else {
		err = s.merged(ctx, checked, func(db *database) (int64, error) {
			return mirrorShards(ctx, db, keys, t.Shards, func(keyspace string) reader { return c.Keyspace(keyspace).As(user) })
		})
	}
	if errors.As(err, new(kv.Code)) || errors.Is(err, client.ErrNoTable) {
		return cmp.Or(stillExists(), err)
	}
	return err
}

// mirrorShards copies each shard into a bucket. If one splits before its copy is complete, its
// descendants are copied instead. One that splits afterwards has no need of that.
func mirrorShards(ctx context.Context, db *database, keys kv.Interval, list func(context.Context) ([]client.TableShard, error), open func(keyspace string) reader) (revision int64, _ error) {
	todo, err := list(ctx)
	for err == nil && len(todo) > 0 {
		shard := todo[0]
		m := mirror{source: open(shard.Keyspace), keys: keys, db: db, bucket: []byte(shard.Place)}
		todo = todo[1:]
		if revision, err = m.fill(ctx); !errors.Is(err, kv.CodeSplit) {
			continue
		}
		now, failed := list(ctx)
		now = slices.DeleteFunc(now, func(s client.TableShard) bool { return !descends(s.Place, shard.Place) })
		if failed != nil || len(now) == 0 {
			return 0, cmp.Or(failed, err)
		}
		todo, err = append(now, todo...), db.update(0, func(tx *bbolt.Tx) error { return tx.DeleteBucket(m.bucket) })
	}
	return revision, err
}

// descends reports whether a client.TableShard.Place has come from another by splits.
func descends(place, ancestor string) bool {
	if !strings.Contains(ancestor, "/") {
		ancestor += "/"
	}
	return len(place) > len(ancestor) && strings.HasPrefix(place, ancestor)
}

package fleet

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

type tagmaStore struct{ c *client.Client }

func openTagma(a Access) (store, error) {
	c, err := client.Open(client.Options{Dir: a.ClientDir, Addresses: maps.Collect(slices.All(a.Servers))})
	return tagmaStore{c}, err
}

func (t tagmaStore) close() { t.c.Close() }

func (t tagmaStore) grant(ctx context.Context) (int64, error) {
	lease, err := t.c.Grant(ctx, int64(TTL/time.Second))
	return lease.ID, err
}

func (t tagmaStore) keep(ctx context.Context, lease int64) error { return t.c.Keep(ctx, lease) }

func (t tagmaStore) put(ctx context.Context, key string, value []byte, lease int64) error {
	_, _, err := t.c.Put(ctx, kv.Put{Key: []byte(key), Value: value, Lease: lease})
	return err
}

func (t tagmaStore) get(ctx context.Context, key string) ([]byte, error) {
	found, _, err := t.c.Get(ctx, []byte(key))
	return found.Value, err
}

func (t tagmaStore) list(ctx context.Context, prefix string) (entries []entry, revision int64, err error) {
	err = t.c.Pages(ctx, kv.Range{Interval: kv.Prefix([]byte(prefix))}, func(page kv.RangeReply, at int64) error {
		for _, p := range page.KVs {
			entries = append(entries, entry{string(p.Key), p.Version, p.Lease})
		}
		revision = at
		return nil
	})
	return entries, revision, err
}

func (t tagmaStore) watch(ctx context.Context, from int64, seen func(int64)) error {
	for revision, err := range t.c.Watch(ctx, kv.Prefix([]byte(sharedPrefix)), client.WatchOptions{From: from}) {
		if err != nil {
			return err
		}
		for _, event := range revision.Events {
			seen(event.KV.Version)
		}
	}
	return ctx.Err()
}

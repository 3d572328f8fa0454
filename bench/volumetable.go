package main

import (
	"cmp"
	"context"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// tableStore is the bulkStore of a table, whose puts are not atomic.
type tableStore struct{ *client.Table }

// connectTable creates the table, unless an earlier run has.
func (v *volumeRun) connectTable(ctx context.Context) error {
	c, err := v.lab.dialTagma(v.dir)
	if err != nil {
		return err
	}
	names, err := c.Tables(ctx)
	if err == nil && !slices.Contains(names, tableName) {
		_, err = c.CreateTable(ctx, tableName, client.TableOptions{TableLayout: client.TableLayout{Shards: v.o.volume.shards}})
	}
	if err != nil {
		return err
	}
	table, err := c.Table(ctx, tableName)
	v.store, v.bulk, v.history = tagmaKeys{table}, tableStore{table}, tableHistory{table}
	return err
}

func (t tableStore) putAll(ctx context.Context, pairs []pair) error {
	var puts []kv.Put
	for _, p := range pairs {
		puts = append(puts, kv.Put{Key: p.key, Value: p.value})
	}
	return cmp.Or(t.PutAll(ctx, puts)...)
}

func (t tableStore) count(ctx context.Context) (int, error) {
	reply, _, err := t.Range(ctx, kv.Range{Interval: kv.Prefix([]byte(keyPrefix)), CountOnly: true})
	return int(reply.Count), err
}

func (t tableStore) deletePrefix(ctx context.Context, prefix string) error {
	_, _, err := t.Delete(ctx, kv.DeleteRange{Interval: kv.Prefix([]byte(prefix))})
	return err
}

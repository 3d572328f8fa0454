package client

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

func TestFirstCallAfterARestoreCoversTheTableOnce(t *testing.T) {
	const keys = 40
	ctx, all := t.Context(), kv.Range{Interval: allKeys}
	counter := func(n *int) func(kv.RangeReply, int64) error {
		return func(page kv.RangeReply, _ int64) error {
			*n += len(page.KVs)
			return nil
		}
	}
	for name, count := range map[string]func(*Table, *int) error{
		"pages": func(x *Table, n *int) error { return x.Pages(ctx, all, counter(n)) },
		"range": func(x *Table, n *int) error {
			page, _, err := x.Range(ctx, all)
			*n = len(page.KVs)
			return err
		},
		"snapshot": func(x *Table, n *int) error {
			s, err := x.Snapshot(ctx)
			if err != nil {
				return err
			}
			return s.Pages(ctx, all, counter(n))
		},
		"delete": func(x *Table, n *int) error {
			reply, _, err := x.Delete(ctx, kv.DeleteRange{Interval: allKeys})
			*n = int(reply.Deleted)
			return err
		},
		"shards": func(x *Table, n *int) error {
			shards, err := x.Shards(ctx)
			for _, s := range shards {
				if err == nil {
					err = x.home.Keyspace(s.Keyspace).Pages(ctx, all, counter(n))
				}
			}
			return err
		},
	} {
		m := newModel(t, protocol.Newest)
		table := m.create(TableOptions{})
		m.splitAll(1)
		m.fill(table, keys, 1)
		backup := m.backup()
		m.mu.Lock()
		m.splitLocked(table.Keyspaces()[0], 1, shard.MaxDepth)
		m.mu.Unlock()
		if shards, err := table.Shards(ctx); len(shards) != 3 {
			t.Fatalf("the shards are %v: %v", shards, err)
		}
		m.keyspaces = backup
		found := 0
		if err := count(table, &found); err != nil || found != keys {
			t.Errorf("%s finds %d of %d keys: %v", name, found, keys, err)
		}
	}
}

func TestTableForgetsItsUpgradeAfterARestoreToProtocol2(t *testing.T) {
	for splits := range 2 {
		m := newModel(t, protocol.V3-1)
		m.create(byFirstPart)
		key, backup := []byte(m.fill(m.reopen(), 1, 1)[0]), m.backup()
		m.protocol = protocol.V3
		table, err := m.client(firstKey, unlimited).UpgradeTable(t.Context(), "t")
		m.must(err)
		m.splitAll(splits)
		m.fill(table, 1, 1)
		m.keyspaces, m.protocol = backup, protocol.V3-1
		_, _, err = table.Put(t.Context(), kv.Put{Key: key})
		m.must(err)
		if pair, _, err := table.Get(t.Context(), key); pair.Version != 2 {
			t.Errorf("after %d splits, the key is %+v, want one put on top of the backup: %v", splits, pair, err)
		}
	}
}

package client

import (
	"context"
	"errors"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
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

func TestAccessChangeAfterARestoreThatUndidTwoSplits(t *testing.T) {
	m, o := newModel(t, protocol.Newest), byFirstPart
	o.RootPassword = "secret"
	table := m.create(o)
	backup := m.backup()
	m.splitAll(2)
	if shards, err := table.Shards(t.Context()); len(shards) != 8 {
		t.Fatalf("the shards are %v: %v", shards, err)
	}
	m.keyspaces = backup
	_, err := table.Execute(t.Context(), kv.Access{Do: kv.AccessDisable})
	m.must(err)
	_, _, err = m.reopen().Range(t.Context(), kv.Range{Interval: allKeys})
	m.must(err)
}

func TestRefusedLookupKeepsTheShardsRefusal(t *testing.T) {
	refusal := refusedBy(kv.CodeNoShard)
	if err := unexplained(refusal, refusedBy(kv.CodeDenied)); !errors.Is(err, kv.CodeNoShard) {
		t.Errorf("after a refused lookup: %v", err)
	}
	if err := unexplained(refusal, context.DeadlineExceeded); errors.Is(err, kv.CodeNoShard) {
		t.Errorf("a timeout is taken for a missing shard: %v", err)
	}
}

func TestTableForgetsAnUpgradeThatARestoreHasUndone(t *testing.T) {
	for splits := range 2 {
		table, keys, _ := undoneUpgrade(t, splits, "")
		key := []byte(keys[0])
		if _, _, err := table.Put(t.Context(), kv.Put{Key: key}); err != nil {
			t.Fatal(err)
		}
		if pair, _, err := table.Get(t.Context(), key); pair.Version != 2 {
			t.Errorf("after %d splits, the key is %+v, want one put on top of the backup: %v", splits, pair, err)
		}
	}
}

// undoneUpgrade returns a table whose client has seen an upgrade and splits that a restore has
// undone, and a cursor from before the restore.
func undoneUpgrade(t *testing.T, splits int, password string) (table *Table, keys []string, cursor string) {
	m, o := newModel(t, protocol.Newest), byFirstPart
	o.RootPassword, o.Fixed = password, true
	table = m.create(o)
	keys, backup := m.fill(table, 8, 1), m.backup()
	table, err := table.home.Keyspace("").As(kv.Root).UpgradeTable(t.Context(), "t")
	m.must(err)
	m.splitAll(splits)
	m.fill(table, len(keys), 1)
	cursor, err = table.List(t.Context(), kv.Range{Interval: allKeys}, "", func(kv.RangeReply, int64) error { return nil })
	m.must(err)
	m.keyspaces = backup
	return table, keys, cursor
}

func TestFirstCallAfterARestoreOfAFixedTable(t *testing.T) {
	ctx, put := t.Context(), kv.Put{Key: []byte("new/k")}
	for name, call := range map[string]func(*Table) error{
		"bulk put": func(x *Table) error { return x.PutAll(ctx, []kv.Put{put})[0] },
		"transaction": func(x *Table) error {
			_, _, err := x.Txn(ctx, kv.Txn{Then: []kv.Op{put}})
			return err
		},
		"update": func(x *Table) error {
			return x.Update(ctx, func(tx *Tx) error {
				tx.Put(put.Key, nil)
				return nil
			})
		},
	} {
		for splits := range 2 {
			table, _, _ := undoneUpgrade(t, splits, "secret")
			err := call(table)
			if pair, _, unread := table.Get(ctx, put.Key); err != nil || pair.Version != 1 {
				t.Errorf("%s after %d splits gives %v, and leaves %+v: %v", name, splits, err, pair, unread)
			}
		}
	}
	for splits := range 2 {
		table, keys, _ := undoneUpgrade(t, splits, "secret")
		if page, _, err := table.Range(ctx, kv.Range{Interval: allKeys}); len(page.KVs) != len(keys) {
			t.Errorf("after %d splits, a range has %d of %d keys: %v", splits, len(page.KVs), len(keys), err)
		}
		table, _, cursor := undoneUpgrade(t, splits, "secret")
		for _, err := range table.Watch(ctx, allKeys, TableWatchOptions{Cursor: cursor}) {
			if !errors.Is(err, ErrStaleCursor) {
				t.Errorf("after %d splits, a watch gives %v", splits, err)
			}
			break
		}
	}
}

func TestMalformedOperationIsNotTakenForARestore(t *testing.T) {
	m, public := newModel(t, protocol.Newest), auth.NewSigner(testKey(firstKey)).Public()
	m.create(byFirstPart)
	table, err := standIn(t, firstKey, func(keyspace []byte, k *conn.Call) conn.Outcome {
		if !k.Read {
			k = &conn.Call{Op: []byte{0xff}}
		}
		return m.execute(public, keyspace, k)
	}).Table(t.Context(), "t")
	m.must(err)
	known := table.tree.Load()
	if _, _, err := table.Put(t.Context(), kv.Put{Key: []byte("k")}); !errors.Is(err, kv.CodeMalformed) || Unknown(err) {
		t.Errorf("got %v, want a definite refusal", err)
	}
	if table.tree.Load() != known {
		t.Error("the client has forgotten the shards")
	}
}

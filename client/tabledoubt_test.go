package client

import (
	"context"
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/readfault"
	"github.com/tagma-db/tagma/kv"
)

// expectKeys requires that a new client finds the keys of filledTable.
func (m *model) expectKeys() {
	m.t.Helper()
	found, _, err := m.reopen().Range(m.t.Context(), kv.Range{Interval: allKeys})
	if err != nil || len(found.KVs) != 50 {
		m.t.Errorf("the table has %d of its 50 keys (%v)", len(found.KVs), err)
	}
}

// The client knows shards that a deletion has locked, and that the restore of an older backup does not replace.
func TestNoFailedReadMakesARestoredTableLookDeleted(t *testing.T) {
	key := []byte("a/1")
	for name, before := range map[string]struct {
		fixed  bool
		splits int
	}{
		"root": {}, "split": {splits: 1}, "fixed table": {fixed: true},
	} {
		t.Run(name, func(t *testing.T) {
			readfault.Each(t, func(ctx context.Context) {
				m := newModel(t, protocol.Newest)
				m.filledTableOf(before.fixed)
				for range before.splits {
					m.splitAll(1)
				}
				restore := m.backUp()
				table, err := m.client(firstKey, unlimited).UpgradeTable(t.Context(), "t")
				m.must(err)
				m.splitAll(2)
				_, err = table.Shards(t.Context())
				m.must(err)
				m.must(m.client(otherKey, unlimited).DeleteTable(t.Context(), "t"))
				if _, _, err := table.Get(t.Context(), key); !errors.Is(err, ErrNoTable) {
					t.Errorf("a read of the deleted table: %v", err)
				}
				restore()
				if _, found, err := table.Get(ctx, key); errors.Is(err, ErrNoTable) || err == nil && !found {
					t.Errorf("a read of the restored table does not find its key: %v", err)
				}
				if _, found, err := table.Get(t.Context(), key); !found {
					t.Errorf("the next read does not find the key: %v", err)
				}
			})
		})
	}
}

func TestNoFailedReadLetsDropDeleteARestoredTable(t *testing.T) {
	readfault.Each(t, func(ctx context.Context) {
		m := newModel(t, protocol.Newest)
		m.filledTable()
		restore, table := m.backUp(), m.reopen()
		m.calls = 0
		m.arrive = func(string) {
			if m.calls == 5 { // the checks have passed, and no shard is deleted yet
				restore()
			}
		}
		err := table.Drop(ctx)
		m.arrive = nil
		if err == nil {
			t.Error("Drop reports success")
		}
		m.expectKeys()
	})
}

// A creation deletes the shards of earlier ones that were interrupted, and its own if it fails.
func TestNoFailedReadLetsACreationDeleteATable(t *testing.T) {
	fixed := TableOptions{TableLayout: TableLayout{Shards: 2}, Fixed: true}
	for _, o := range []TableOptions{fixed, byFirstPart} {
		readfault.Each(t, func(ctx context.Context) {
			m := newModel(t, protocol.Newest)
			m.interruptCreation()
			m.beforeHomeWrite(func(kv.Op) bool { return true }, func(*Client) error { m.filledTable(); return nil })
			c := m.client(otherKey, unlimited)
			if _, err := c.CreateTable(ctx, "t", o); err == nil {
				t.Error("a creation has replaced its rival's table")
			}
			if m.before != nil { // it has failed before its first write
				m.before = nil
				m.filledTable()
			}
			m.expectKeys()
		})
	}
	m := newModel(t, protocol.Newest)
	left := m.interruptCreation()
	m.create(fixed)
	if size := m.bytes(left); size != 0 {
		t.Errorf("without a fault, %d bytes of the interrupted creation remain", size)
	}
}

// interruptCreation leaves a creation of table t unfinished, and returns the keyspace of its shard.
func (m *model) interruptCreation() string {
	const writes = 3 // the index's entry, the note and the shard's header
	_, err := m.client(firstKey, writes).CreateTable(m.t.Context(), "t", TableOptions{TableLayout: TableLayout{Shards: 1}})
	stored := m.stored(homeOfT)
	if err == nil || len(stored) != 2 {
		m.t.Fatalf("the creation ends with %v, and leaves %q", err, stored)
	}
	return stored[1]
}

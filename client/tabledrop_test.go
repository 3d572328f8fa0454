package client

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// backUp returns the function that restores the table "t", as replicas do. Call that with mu held.
func (m *model) backUp() (restore func()) {
	saved := map[string][]kv.KV{}
	for _, name := range m.stored(homeOfT) {
		m.rows(name).Scan(nil, nil, func(key, value []byte) bool {
			saved[name] = append(saved[name], kv.KV{Key: bytes.Clone(key), Value: bytes.Clone(value)})
			return true
		})
	}
	return func() {
		for name, backup := range saved {
			store, rows := kv.Machine{}, m.rows(name)
			key, value := store.Tombstone(rows)
			if *rows = (modelRows{Rows: storage.NewMemRows(), protocol: m.protocol}); key != nil {
				rows.Set(key, value)
			}
			for _, row := range backup {
				store.RestoreRow(rows, row.Key, row.Value)
			}
			store.FinishRestore(rows, machine.Call{Keyspace: []byte(name), Protocol: m.protocol, Time: 1})
		}
	}
}

// A restore switches before each call of a Drop in turn. One of the two shards is empty.
func TestDropSparesARestoredTable(t *testing.T) {
	t.Run("unsplit", func(t *testing.T) { restoreAtEachCall(t, func(*model) {}) })
	t.Run("split", func(t *testing.T) { restoreAtEachCall(t, func(m *model) { m.splitAll(1) }) })
}

func restoreAtEachCall(t *testing.T, prepare func(*model)) {
	ctx := t.Context()
	for step := 1; !t.Failed(); step++ {
		m := newModel(t, protocol.Newest)
		m.filledTable()
		prepare(m)
		restore := m.backUp()
		table, err := m.client(otherKey, unlimited).Table(ctx, "t")
		m.must(err)
		m.calls = 0
		m.arrive = func(string) {
			if m.calls == step {
				restore()
			}
		}
		err = table.Drop(ctx)
		if m.arrive = nil; m.calls < step {
			m.must(err)
			m.expectDeleted(table)
			return
		} else if !errors.Is(err, ErrConflict) || Unknown(err) {
			t.Errorf("at call %d, Drop ends with %v", step, err)
		}
		restored, err := m.client(firstKey, unlimited).Table(ctx, "t")
		if err != nil {
			t.Fatalf("at call %d: %v", step, err)
		}
		if found, _, err := restored.Range(ctx, kv.Range{Interval: allKeys}); err != nil || len(found.KVs) != 50 {
			t.Fatalf("at call %d, the restored table has %d keys (%v)", step, len(found.KVs), err)
		}
		m.must(restored.Drop(ctx))
		m.expectDeleted(restored)
	}
}

func TestOnlyDropGivesWayToAWriter(t *testing.T) {
	scripted(t, func(s *script) {
		ctx := s.t.Context()
		table, err := s.c.CreateTable(ctx, "t", TableOptions{TableLayout: TableLayout{Shards: 1}})
		s.must(err)
		s.answer = accept
		s.arrive = func(keyspace string) {
			if strings.Contains(keyspace, table.ID()) {
				kv.Machine{}.Execute(s.rows(keyspace), machine.Call{Protocol: s.protocol, Op: kv.Put{Key: []byte("k")}.Encode()})
			}
		}
		if err := table.Drop(ctx); !errors.Is(err, errShardBusy) {
			t.Errorf("Drop ends with %v", err)
		}
		s.must(s.c.DeleteTable(ctx, "t"))
	})
}

// A writer gets in before each call but the kv.Drop that follows a kv.Skip, and a restore switches before each call in turn.
func TestDropOvertakesAWriterButNotARestore(t *testing.T) {
	for step, done := 1, false; !done && !t.Failed(); step++ {
		synctest.Test(t, func(t *testing.T) {
			m := newModel(t, protocol.Newest)
			written := m.filledTable().route([]byte("a/")).current().part.node.keyspace
			restore, table := m.backUp(), m.reopen()
			var previous, next kv.Op
			m.before = func(keyspace string, op kv.Op) {
				if keyspace == written {
					previous, next = next, op
				}
			}
			m.calls = 0
			m.arrive = func(keyspace string) {
				if _, adjacent := previous.(kv.Skip); keyspace == written && !adjacent {
					kv.Machine{}.Execute(m.rows(written), machine.Call{Protocol: m.protocol, Op: kv.Put{Key: []byte("a/1")}.Encode()})
				}
				if m.calls == step {
					restore()
				}
			}
			err := table.Drop(t.Context())
			m.arrive, m.before = nil, nil
			if done = m.calls < step; done {
				m.must(err)
				m.expectDeleted(table)
				return
			}
			if !errors.Is(err, ErrConflict) {
				t.Errorf("at call %d, Drop ends with %v", step, err)
			}
			m.expectKeys()
		})
	}
}

func TestRollBackOfACreationSparesATable(t *testing.T) {
	m := newModel(t, protocol.Newest)
	m.interruptCreation()
	p := ControlPlane{Client: m.client(otherKey, unlimited)}
	m.must(p.RollBackCreation(t.Context(), "t"))
	if left := m.stored(homeOfT); len(left) > 0 {
		t.Errorf("%q remain", left)
	}
	m.filledTable()
	if err := p.RollBackCreation(t.Context(), "t"); !errors.Is(err, ErrConflict) {
		t.Errorf("the rollback ends with %v", err)
	}
	m.expectKeys()
}

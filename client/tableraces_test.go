package client

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// beforeHomeWrite lets another client act once, just before a matching write to the table's home.
func (m *model) beforeHomeWrite(matches func(kv.Op) bool, act func(other *Client) error) {
	other := m.client(otherKey, unlimited)
	m.before = func(keyspace string, op kv.Op) {
		if as, ok := op.(kv.As); ok {
			op = as.Op
		}
		if keyspace == homeOfT && matches(op) {
			m.before = nil
			if err := act(other); err != nil {
				m.t.Error(err)
			}
		}
	}
}

func isDrop(op kv.Op) bool {
	_, ok := op.(kv.Drop)
	return ok
}

func TestRaceOfDeletionWithAWriteToTheHome(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.filledTable()
	m.beforeHomeWrite(isDrop, func(other *Client) error {
		_, _, err := other.Keyspace(homeOfT).Put(t.Context(), kv.Put{Key: []byte("note")})
		return err
	})
	m.must(m.client(firstKey, unlimited).DeleteTable(t.Context(), "t"))
	m.expectDeleted(table)
}

func TestRaceOfDeletionWithTheNextTable(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	m.filledTable()
	m.beforeHomeWrite(isDrop, func(other *Client) error {
		deleted := other.DeleteTable(ctx, "t")
		_, err := other.CreateTable(ctx, "t", TableOptions{})
		return errors.Join(deleted, err)
	})
	c := m.client(firstKey, unlimited)
	m.must(c.DeleteTable(ctx, "t"))
	if names, err := c.Tables(ctx); !slices.Equal(names, []string{"t"}) {
		t.Errorf("the tables are %v (%v)", names, err)
	}
}

// The rollback has removed the root user from the shards, so the table would be unprotected.
func TestRaceOfCreationWithItsRollback(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	publishes := func(op kv.Op) bool {
		txn, _ := op.(kv.Txn)
		return slices.ContainsFunc(txn.Then, func(op kv.Op) bool {
			put, _ := op.(kv.Put)
			return descriptorKey.Contains(put.Key)
		})
	}
	m.beforeHomeWrite(publishes, func(other *Client) error { return abandonCreations(ctx, other.Keyspace(homeOfT), "secret") })
	c := m.client(firstKey, unlimited)
	_, creating := c.CreateTable(ctx, "t", TableOptions{TableLayout: TableLayout{Shards: 1}, RootPassword: "secret"})
	if _, err := c.Table(ctx, "t"); creating == nil || !errors.Is(err, ErrNoTable) {
		t.Errorf("the creation ends with %v, and opening the table with %v", creating, err)
	}
}

func TestRaceForTheHomeNeedsThePassword(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	addsUser := func(op kv.Op) bool {
		access, ok := op.(kv.Access)
		return ok && access.Do == kv.UserAdd
	}
	m.beforeHomeWrite(addsUser, func(other *Client) error {
		if _, err := other.CreateTable(ctx, "t", TableOptions{TableLayout: TableLayout{Shards: 1}, RootPassword: "guess"}); !errors.Is(err, ErrTableExists) {
			t.Errorf("a creation with another password: %v", err)
		}
		return nil
	})
	_, err := m.client(firstKey, unlimited).CreateTable(ctx, "t", TableOptions{TableLayout: TableLayout{Shards: 1}, RootPassword: "secret"})
	m.must(err)
}

func TestRaceOfTwoCreationsHasOneWinner(t *testing.T) {
	ctx := t.Context()
	for step, done := 1, false; !done && !t.Failed(); step++ {
		m, writes := newModel(t, protocol.Newest), 0
		var second error
		m.beforeHomeWrite(func(kv.Op) bool { writes++; return writes == step }, func(other *Client) error {
			_, second = other.CreateTable(ctx, "t", TableOptions{})
			return nil
		})
		c := m.client(firstKey, unlimited)
		_, first := c.CreateTable(ctx, "t", TableOptions{})
		if done = m.before != nil; !done && (second != nil || !errors.Is(first, ErrTableExists)) {
			t.Errorf("at step %d, the creations end with %v and %v", step, first, second)
		}
		table, err := c.Table(ctx, "t")
		m.must(err)
		_, _, err = table.Put(ctx, kv.Put{Key: []byte("k")})
		if stored := m.stored(homeOfT); err != nil || len(stored) != 2 {
			t.Errorf("at step %d, the table has the keyspaces %v (%v)", step, stored, err)
		}
	}
}

func TestRaceOfAGrowingCreationWithItsRollback(t *testing.T) {
	m, ctx, writes := newModel(t, protocol.Newest), t.Context(), 0
	m.beforeHomeWrite(func(kv.Op) bool { writes++; return writes == 2 }, func(other *Client) error {
		rolledBack := other.DeleteTable(ctx, "t")
		_, err := newTable("t", other.Keyspace(homeOfT), descriptor{growingFormat, "abcdefghijkl", TableLayout{Shards: 1}}).noteCreation(ctx)
		return errors.Join(rolledBack, err)
	})
	c := m.client(firstKey, unlimited)
	_, creating := c.CreateTable(ctx, "t", TableOptions{})
	if _, err := c.Table(ctx, "t"); creating == nil || !errors.Is(err, ErrNoTable) {
		t.Errorf("the creation ends with %v, and opening the table with %v", creating, err)
	}
}

func TestDropFinishesWhatAnInterruptedOneHasBegun(t *testing.T) {
	ctx := t.Context()
	for writes, done := 1, false; !done && !t.Failed(); writes++ {
		m := newModel(t, protocol.Newest)
		table := m.filledTable()
		cutOff, err := m.client(otherKey, writes).Table(ctx, "t")
		m.must(err)
		done = cutOff.Drop(ctx) == nil
		m.must(table.Drop(ctx))
		m.expectDeleted(table)
	}
}

// Before each call of a Drop, another client deletes the table and creates the next, or begins to.
func TestDropSparesTheNextTable(t *testing.T) {
	ctx := t.Context()
	for _, published := range []bool{true, false} {
		for step, done := 1, false; !done && !t.Failed(); step++ {
			m := newModel(t, protocol.Newest)
			old, other := m.filledTable(), m.client(otherKey, unlimited)
			home := other.Keyspace(homeOfT)
			layout := func() descriptor { return descriptor{growingFormat, newTableID(), TableLayout{Shards: 1}} }
			rival := newTable("t", home, layout()) // has lost the race for the name, and left its note
			_, _, err := home.Put(ctx, kv.Put{Key: rival.layout.creationKey().Key})
			m.must(err)

			next := newTable("t", home, layout())
			var undisturbed []kv.Compare
			publish := func() error { return next.publishNoted(ctx, nil, undisturbed, "") }
			var calls atomic.Int64
			stale := newTable("t", standIn(t, firstKey, func(keyspace []byte, k *conn.Call) conn.Outcome {
				if !strings.Contains(string(keyspace), old.ID()) && calls.Add(1) == int64(step) {
					m.must(other.DeleteTable(ctx, "t"))
					_, _, err := other.tableIndex().Put(ctx, kv.Put{Key: []byte("t")})
					m.must(err)
					undisturbed, err = next.noteCreation(ctx)
					m.must(errors.Join(err, next.initRoots(ctx)))
					if published {
						m.must(publish())
					}
				}
				return m.execute(auth.NewSigner(testKey(firstKey)).Public(), keyspace, k)
			}).Keyspace(homeOfT), old.layout)
			m.must(stale.Drop(ctx))
			if done = calls.Load() < int64(step); done {
				continue
			} else if !published {
				m.must(publish())
			}
			m.must(stale.Drop(ctx))
			_, _, err = next.Put(ctx, kv.Put{Key: []byte("k")})
			if names, unlisted := other.Tables(ctx); err != nil || !slices.Equal(names, []string{"t"}) {
				t.Errorf("at step %d, a put ends with %v, and the tables are %v (%v)", step, err, names, unlisted)
			}
		}
	}
}

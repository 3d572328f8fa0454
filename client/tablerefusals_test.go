package client

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

func TestInvalidLayoutCreatesNothing(t *testing.T) {
	m := newModel(t, protocol.Newest)
	for layout, want := range map[TableLayout]string{
		{Shards: -1}:             "shards, not -1",
		{Shards: MaxShards + 1}:  "a table has 1 to",
		{RouteSeparator: "\xff"}: "a route separator is text",
		{RouteSeparator: strings.Repeat("/", maxSeparator+1)}: "a route separator is text",
		{RouteSeparator: "/", RouteDepth: -1}:                 "the route depth is -1",
		{RouteDepth: 1}:                                       "the route depth is 1",
	} {
		_, err := m.client(firstKey, unlimited).CreateTable(t.Context(), "t", TableOptions{TableLayout: layout})
		if expectError(t, fmt.Sprint(layout), err, want); !errors.Is(err, ErrTableArgument) || m.calls > 0 {
			t.Errorf("%v: %v after %d calls", layout, err, m.calls)
		}
	}
}

func TestTableRefusesReadsThatItsShardsCannotAnswer(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	table := m.filledTable()
	first, err := table.Page(ctx, kv.Range{Interval: allKeys, Limit: 1}, "")
	m.must(err)
	snapshot, err := table.Snapshot(ctx)
	m.must(err)
	page := func(op kv.Range, cursor string) error {
		_, err := table.Page(ctx, op, cursor)
		return err
	}
	watch := func(keys kv.Interval, cursor string) error {
		for _, err := range table.Watch(ctx, keys, TableWatchOptions{Cursor: cursor}) {
			return err
		}
		return nil
	}
	byRevision := kv.Range{Interval: allKeys, MinMod: 2}
	for name, x := range map[string]struct {
		err  error
		want string
	}{
		"a page in another order":       {page(kv.Range{Interval: allKeys, SortBy: kv.TargetValue}, ""), "only keys in key order"},
		"a cursor and a revision":       {page(kv.Range{Interval: kv.Key([]byte("a/1")), Revision: 2}, first.Cursor), "both a cursor and a revision"},
		"a page by revision":            {page(byRevision, ""), "each shard has its own revisions"},
		"a snapshot by revision":        {snapshot.Pages(ctx, byRevision, func(kv.RangeReply, int64) error { return nil }), "each shard has its own revisions"},
		"a watch of no key":             {watch(kv.Interval{}, ""), kv.CodeEmptyKey.Error()},
		"a watch from a foreign cursor": {watch(allKeys, "x"+first.Cursor), table.foreignCursor().Error()},
	} {
		expectError(t, name, x.err, x.want)
	}
}

func TestOverwrittenDescriptorOpensNoTable(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	c := m.client(firstKey, unlimited)
	_, _, err := c.Keyspace(homeOfT).Put(ctx, kv.Put{Key: descriptorKey.Key, Value: []byte("{}")})
	m.must(err)
	_, err = c.Table(ctx, "t")
	expectError(t, "Table", err, "is not a table descriptor")
}

func TestRaceOfAnUpgradeWithAWriteToTheDescriptor(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	m.create(TableOptions{Fixed: true})
	m.beforeHomeWrite(func(op kv.Op) bool { _, ok := op.(kv.Txn); return ok }, func(other *Client) error {
		_, _, err := other.Keyspace(homeOfT).Put(ctx, kv.Put{Key: descriptorKey.Key, IgnoreValue: true})
		return err
	})
	for _, want := range []string{"has written the descriptor", ""} {
		_, err := m.client(firstKey, unlimited).UpgradeTable(ctx, "t")
		expectError(t, "UpgradeTable", err, want)
	}
}

func TestHalfDeletedTableIsNotCreatedAgain(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	m.filledTable()
	created := errors.New("nothing was tried")
	m.beforeHomeWrite(isDrop, func(other *Client) error {
		_, created = other.CreateTable(ctx, "t", TableOptions{})
		return nil
	})
	m.must(m.client(firstKey, unlimited).DeleteTable(ctx, "t"))
	expectError(t, "CreateTable", created, "its deletion is unfinished")
}

// Whoever finishes the deletion must log in first, although the deleted shards refuse every password.
func TestLoginToAHalfDeletedTable(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	table := m.create(TableOptions{TableLayout: TableLayout{Shards: 2}, RootPassword: "secret"})
	loggedIn := errors.New("nothing was tried")
	m.beforeHomeWrite(isDrop, func(other *Client) error {
		_, loggedIn = other.LoginTable(ctx, "t", kv.Root, "secret")
		return nil
	})
	m.must(table.home.Keyspace("").As(kv.Root).DeleteTable(ctx, "t"))
	m.expectDeleted(table)
	m.must(loggedIn)
}

func TestLoginToAnUnprotectedTableFails(t *testing.T) {
	m := newModel(t, protocol.Newest)
	m.filledTable()
	if _, err := m.client(firstKey, unlimited).LoginTable(t.Context(), "t", kv.Root, "secret"); !errors.Is(err, kv.CodeAccessDisabled) {
		t.Errorf("got %v", err)
	}
}

// A full disk refuses all writes to an empty keyspace, but such a keyspace has no rule to remove.
func TestRemovalOfARuleFromAnEmptyKeyspaceNeedsNoSpace(t *testing.T) {
	m := newModel(t, protocol.Newest)
	m.filledTable()
	m.capacity = 1
	rules := rulesOf(m.client(firstKey, unlimited).Keyspace("empty"))
	if err := rules.change(t.Context(), kv.Access{Do: kv.UserDelete, User: "ann"}); !errors.Is(err, kv.CodeUserNotFound) {
		t.Errorf("a removal: %v", err)
	}
	if err := rules.change(t.Context(), kv.Access{Do: kv.RoleAdd, Role: "r"}); !lacksSpace(err) {
		t.Errorf("an addition: %v", err)
	}
}

func TestTableAtAQuotaNamesTheCompactCommand(t *testing.T) {
	const compact = "`tagma table compact t --keep 0 --keyspace=default`"
	m, ctx := newModel(t, protocol.Newest), t.Context()
	table := m.filledTable()
	full := table.route([]byte("a/1"))
	m.quota = m.rows(string(full.conn.Name)).bytes()
	_, _, err := table.Put(ctx, kv.Put{Key: []byte("a/1")})
	if expectError(t, "Put", err, compact); !errors.Is(err, ErrQuota) || Unknown(err) {
		t.Errorf("%v is not a definite refusal at a quota", err)
	}

	// The empty shard accepts the role, so the error must not say that nothing was done.
	_, err = table.Execute(ctx, kv.Access{Do: kv.RoleAdd, Role: "clerk"})
	if !errors.Is(err, ErrQuota) || !Unknown(err) {
		t.Fatalf("%v is not an unknown outcome at a quota", err)
	}
	if expectError(t, "Execute", err, "on only some shards"); strings.Contains(err.Error(), compact) {
		t.Errorf("the advice of %v was replaced", err)
	}
}

func TestSnapshotWhosePauseIsNotAnsweredHasDoneNothing(t *testing.T) {
	scripted(t, func(s *script) {
		table, _, _ := s.busyTable(func(string) (kv.Reply, error) { return nil, unknown("no answer") })
		_, err := table.Snapshot(s.t.Context())
		if expectError(s.t, "Snapshot", err, "could not be paused"); Unknown(err) {
			s.t.Errorf("the outcome of %v is unknown", err)
		}
	})
}

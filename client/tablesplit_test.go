package client

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// splitLocked splits a keyspace by so many levels at once, if it is a shard above a depth.
func (m *model) splitLocked(keyspace string, levels, depth int) {
	store, parent := kv.Machine{}, m.rows(keyspace)
	s, ok := store.Shard(parent)
	if !ok || shard.MaxDepth-s.Levels() >= depth {
		return
	}
	tree, names, leaves := []machine.Rows{parent}, [][]byte{[]byte(keyspace)}, 1<<levels
	for node := 1; node < 2*leaves-1; node++ {
		names = append(names, s.Name(node, 0))
		tree = append(tree, m.rows(string(names[node])))
	}
	parent.Scan(nil, nil, func(key, value []byte) bool {
		a, leaf := s.Assign(key, value), tree[leaves-1:]
		for _, rows := range map[machine.Recipients][]machine.Rows{machine.OneLeaf: leaf[a.Path>>(64-levels):][:1], machine.AllLeaves: leaf, machine.AllNodes: tree[1:]}[a.To] {
			rows.Set(key, value)
		}
		return true
	})
	for s.Switch(tree, names); store.Due(parent) == 1; { // the purge is due at once, and logins later
		store.Expire(parent, 1)
	}
	m.wake(keyspace)
}

// splitAll splits each shard of table t, unbeknown to the clients.
func (m *model) splitAll(levels int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range m.stored(homeOfT) {
		m.splitLocked(name, levels, shard.MaxDepth)
	}
}

// splitEvery has every nth call find that its shard has just split, down to a depth.
func (m *model) splitEvery(n, depth int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls, m.arrive = 0, func(keyspace string) {
		if m.calls%n == 0 {
			m.splitLocked(keyspace, 1+m.calls/n%2, depth)
		}
	}
}

func (m *model) create(o TableOptions) *Table {
	m.t.Helper()
	table, err := m.client(firstKey, unlimited).CreateTable(m.t.Context(), "t", o)
	m.must(err)
	return table
}

// reopen returns the table for a client that knows no split.
func (m *model) reopen() *Table {
	m.t.Helper()
	table, err := m.client(firstKey, unlimited).Table(m.t.Context(), "t")
	m.must(err)
	return table
}

var byFirstPart = TableOptions{TableLayout: TableLayout{Shards: 2, RouteSeparator: "/"}}

// fill puts numbered keys, each with a route of its own, and returns them in order.
func (m *model) fill(table *Table, count, size int) (keys []string) {
	m.t.Helper()
	for i := range count {
		keys = append(keys, fmt.Sprintf("%04d/k", i))
		_, _, err := table.Put(m.t.Context(), kv.Put{Key: []byte(keys[i]), Value: make([]byte, size)})
		m.must(err)
	}
	return keys
}

func keysOf(pairs []kv.KV) (keys []string) {
	for _, p := range pairs {
		keys = append(keys, string(p.Key))
	}
	return keys
}

func (m *model) expectScan(table *Table, op kv.Range, want []string, count int, each func()) {
	m.t.Helper()
	var got kv.RangeReply
	m.must(table.Pages(m.t.Context(), op, func(page kv.RangeReply, _ int64) error {
		got.KVs, got.Count, got.More = append(got.KVs, page.KVs...), got.Count+page.Count, page.More
		each()
		return nil
	}))
	if !slices.Equal(keysOf(got.KVs), want) || got.Count != int64(count) || got.More != (len(want) < count && !op.CountOnly) {
		m.t.Errorf("%+v finds %d of %d keys, more: %v; want %d of %d", op, len(got.KVs), got.Count, got.More, len(want), count)
	}
}

// Each step starts from an unsplit table, and meets splits at each of its calls in turn.
var splitSteps = map[string]func(m *model, table *Table, keys []string){
	"single keys": func(m *model, table *Table, keys []string) {
		for _, key := range keys[:4] {
			key, ctx := []byte(key), m.t.Context()
			before, _, err := table.Get(ctx, key)
			m.must(err)
			reply, _, err := table.Txn(ctx, kv.Txn{Compares: []kv.Compare{kv.ModIs(key, before.Mod)}, Then: []kv.Op{kv.Put{Key: key}}})
			m.must(err)
			put, _, err := table.Put(ctx, kv.Put{Key: key, PrevKV: true})
			if m.must(err); !reply.Succeeded || put.Prev.Version != 2 {
				m.t.Errorf("%s: %+v, then %+v", key, reply, put.Prev)
			}
		}
	},
	"scan": func(m *model, table *Table, keys []string) {
		m.expectScan(table, kv.Range{Interval: allKeys}, keys, len(keys), func() {})
	},
	"limit": func(m *model, table *Table, keys []string) {
		m.expectScan(table, kv.Range{Interval: allKeys, Limit: 3}, keys[:3], len(keys), func() {})
	},
	"count": func(m *model, table *Table, keys []string) {
		m.expectScan(table, kv.Range{Interval: allKeys, CountOnly: true}, nil, len(keys), func() {})
	},
	"page": func(m *model, table *Table, keys []string) {
		page, _, err := table.Range(m.t.Context(), kv.Range{Interval: allKeys, Limit: 5})
		if m.must(err); !slices.Equal(keysOf(page.KVs), keys[:5]) || page.Count != int64(len(keys)) || string(page.Next) != keys[5] {
			m.t.Errorf("the page is %+v", page)
		}
	},
	"range delete": func(m *model, table *Table, keys []string) {
		reply, _, err := table.Delete(m.t.Context(), kv.DeleteRange{Interval: kv.Interval{Key: []byte(keys[2]), End: allKeys.End}, PrevKV: true})
		if m.must(err); !slices.Equal(keysOf(reply.Prev), keys[2:]) || reply.Deleted != int64(len(keys)-2) {
			m.t.Errorf("the reply is %+v", reply)
		}
		m.expectScan(table, kv.Range{Interval: allKeys}, keys[:2], 2, func() {})
	},
	"compaction": func(m *model, table *Table, keys []string) {
		arrive := m.arrive
		m.arrive = nil
		m.fill(table, len(keys), 1) // takes even a shard with one key beyond revision 2
		m.arrive = arrive
		m.must(table.Compact(m.t.Context(), 0))
		for _, key := range keys {
			if _, _, err := table.Range(m.t.Context(), kv.Range{Interval: kv.Key([]byte(key)), Revision: 2}); !errors.Is(err, kv.CodeCompacted) {
				m.t.Errorf("%s: %v", key, err)
			}
		}
	},
	"lease": func(m *model, table *Table, keys []string) {
		ctx, key := m.t.Context(), []byte(keys[0])
		route, err := table.Route(kv.Key(key))
		m.must(err)
		secret := route.Secret("p")
		lease, err := route.Grant(ctx, 60)
		m.must(err)
		held, err := route.Lock(ctx, string(key), lease.ID, nil, nil)
		m.must(err)
		_, err = route.Execute(ctx, kv.KeepAlive{ID: lease.ID})
		m.must(err)
		_, err = route.Revoke(ctx, lease.ID)
		m.must(err)
		if _, found, err := table.Get(ctx, held.Key); found || err != nil {
			m.t.Errorf("the lock outlives its lease: %v", err)
		}
		if again, _ := table.Route(kv.Key(key)); again.Secret("p") != secret {
			m.t.Error("the route's secret has changed")
		}
	},
	"access": func(m *model, table *Table, keys []string) {
		ctx := m.t.Context()
		secret, err := NewSecret(ctx, "password")
		m.must(err)
		for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: secret}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}} {
			_, err := table.Execute(ctx, op)
			m.must(err)
		}
		root, err := m.client(otherKey, unlimited).LoginTable(ctx, "t", kv.Root, "password")
		m.must(err)
		m.expectScan(root, kv.Range{Interval: allKeys}, keys, len(keys), func() {})
		m.arrive = nil
		for _, name := range m.stored(homeOfT) {
			if _, err := table.home.Keyspace(name).Execute(ctx, kv.InShard{Op: kv.Drop{}, EvenIfSplit: true}); name != homeOfT && !errors.Is(err, kv.CodeNoUser) {
				m.t.Errorf("a stranger drops %s: %v", name, err)
			}
		}
		m.must(root.home.Keyspace("").As(kv.Root).DeleteTable(ctx, "t"))
		m.expectDeleted(table)
	},
	"login of a route": func(m *model, table *Table, keys []string) {
		ctx, arrive := m.t.Context(), m.arrive
		secret, err := NewSecret(ctx, "password")
		m.must(err)
		route, err := table.Route(kv.Key([]byte(keys[0])))
		m.arrive = nil
		m.must(errors.Join(err, rulesOf(route).enable(ctx, secret)))
		m.arrive = arrive
		_, err = route.Login(ctx, kv.Root, "password")
		m.must(err)
		if _, found, err := route.As(kv.Root).Get(ctx, []byte(keys[0])); !found {
			m.t.Errorf("root finds nothing: %v", err)
		}
	},
	"deletion": func(m *model, table *Table, _ []string) {
		m.must(table.home.Keyspace("").DeleteTable(m.t.Context(), "t"))
		m.expectDeleted(table)
	},
}

func TestTableFollowsSplits(t *testing.T) {
	for name, step := range splitSteps {
		t.Run(name, func(t *testing.T) {
			for n := 1; n <= 5; n++ {
				m := newModel(t, protocol.Newest)
				table := m.create(byFirstPart)
				keys := m.fill(table, 24, 1)
				m.splitEvery(n, 3)
				step(m, table, keys)
			}
		})
	}
}

func TestLongAnswersSurviveSplits(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	table := m.create(TableOptions{})
	keys := m.fill(table, 14, 500<<10)
	pages := 0
	m.expectScan(table, kv.Range{Interval: allKeys}, keys, len(keys), func() {
		if pages++; pages == 1 { // the scan is at its revision, so it sees neither change
			m.splitAll(1)
			_, _, put := table.Put(ctx, kv.Put{Key: []byte("late")})
			_, _, err := table.Delete(ctx, kv.DeleteRange{Interval: kv.Key([]byte(keys[13]))})
			m.must(errors.Join(put, err))
		}
	})
	split := false
	result, err := table.ExecuteAll(ctx, kv.DeleteRange{Interval: kv.Prefix([]byte("0")), PrevKV: true}, func(int) error {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, name := range table.Keyspaces() {
			m.splitLocked(name, 1, 2)
		}
		split = true
		return nil
	})
	if m.must(err); !split || !slices.Equal(keysOf(result.Reply.(kv.DeleteReply).Prev), keys[:13]) {
		t.Errorf("the deletion reports %v", keysOf(result.Reply.(kv.DeleteReply).Prev))
	}
}

// The write has run in the parent, whose session alone could tell [I3].
func TestWriteIsNotResubmittedAfterATimeout(t *testing.T) {
	for _, cause := range []string{"timeout", control.DisksFull} {
		m, ctx, key := newModel(t, protocol.Newest), t.Context(), []byte("k")
		m.create(TableOptions{})
		var table *Table
		lost := false
		c := standIn(t, firstKey, func(keyspace []byte, k *conn.Call) conn.Outcome {
			out := m.execute(auth.NewSigner(testKey(firstKey)).Public(), keyspace, k)
			if k.Read || lost {
				return out
			}
			m.splitAll(1)
			header, _ := m.rows(string(keyspace)).Get([]byte{shard.RowTag})
			lost = table.tree.Load().roots[0].learn(header) // as another call would have
			return conn.Outcome{Err: unknown(cause)}
		})
		table, err := c.Table(ctx, "t")
		m.must(err)
		_, _, err = table.Put(ctx, kv.Put{Key: key})
		if pair, _, failed := table.Get(ctx, key); !lost || !Unknown(err) || pair.Version != 1 {
			t.Errorf("%s: the put ends with %v, and has run %d times (%v)", cause, err, pair.Version, failed)
		}
	}
}

func TestFullPointerLeadsToItsChildren(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(TableOptions{})
	m.splitAll(1)
	root := m.rows(table.Keyspaces()[0])
	root.Set([]byte{3}, make([]byte, 2000)) // not yet deleted
	m.quota = 2000
	m.fill(table, 1, 1)
}

func TestThousandShards(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	table := m.create(TableOptions{TableLayout: TableLayout{Shards: 1, RouteSeparator: "/"}})
	keys := m.fill(table, 1500, 1)
	for i := range 5 { // more than a page of one of so many shards
		keys = append(keys, fmt.Sprint("big/", i))
		_, _, err := table.Put(ctx, kv.Put{Key: []byte(keys[len(keys)-1]), Value: make([]byte, 100<<10)})
		m.must(err)
	}
	m.splitAll(10)
	m.expectScan(table, kv.Range{Interval: allKeys}, keys, len(keys), func() {})
	shards, err := table.Shards(ctx)
	if m.must(err); len(shards) != 1024 || shards[1].Place != "0/0000000001" || len(table.Keyspaces()) != 1024 {
		t.Fatalf("%d shards, the second at %s", len(shards), shards[1].Place)
	}
	m.calls = 0
	again, err := table.home.Keyspace("").Table(ctx, "t")
	m.must(err)
	if _, found, _ := again.Get(ctx, []byte(keys[7])); !found || m.calls != 2 {
		t.Errorf("a new handle needs %d calls for a key", m.calls)
	}
	if _, found, _ := table.home.Keyspace(again.Keyspaces()[again.ShardOf([]byte(keys[7]))]).Get(ctx, []byte(keys[7])); !found {
		t.Error("ShardOf and Keyspaces disagree")
	}
}

func TestSplitTableDeletionIsInterruptedAtEveryStep(t *testing.T) {
	for name, press := range pressures {
		t.Run(name, func(t *testing.T) {
			for writes, done := 1, false; !done && !t.Failed(); writes++ {
				m := newModel(t, protocol.Newest)
				table := m.filledTable(append(slices.Clip(administrators), kv.Access{Do: kv.AccessEnable})...)
				m.splitAll(1)
				press(m)
				if done = m.client(firstKey, writes).As(kv.Root).DeleteTable(t.Context(), "t") == nil; !done {
					m.splitAll(1)
					if err := m.client(otherKey, unlimited).As("admin").DeleteTable(t.Context(), "t"); err != nil && !errors.Is(err, ErrNoTable) {
						t.Fatalf("after %d writes: %v", writes, err)
					}
				}
				m.expectDeleted(table)
			}
		})
	}
}

func TestPointerOutlivesAChildThatRefusesItsDeletion(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	table := m.create(TableOptions{})
	m.splitAll(1)
	child := table.route([]byte("k"))
	m.must(rulesOf(child).enable(ctx, secretOf(otherKey)))
	if err := m.client(firstKey, unlimited).DeleteTable(ctx, "t"); !Unknown(err) {
		t.Fatalf("the deletion ends with %v", err)
	}
	m.must(m.client(otherKey, unlimited).As(kv.Root).DeleteTable(ctx, "t"))
	m.expectDeleted(table)
}

func (m *model) backup() map[string]*modelRows {
	backup := maps.Clone(m.keyspaces)
	for name, rows := range m.keyspaces {
		backup[name] = &modelRows{Rows: storage.NewMemRows()}
		rows.Scan(nil, nil, func(key, value []byte) bool {
			backup[name].Set(bytes.Clone(key), bytes.Clone(value))
			return true
		})
	}
	return backup
}

func TestTableForgetsSplitsThatARecoveryHasUndone(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(TableOptions{})
	key, backup := []byte(m.fill(table, 1, 1)[0]), m.backup()
	m.splitAll(2)
	m.fill(table, 1, 1)
	m.keyspaces = backup
	if pair, _, err := table.Get(t.Context(), key); pair.Version != 1 || len(table.Keyspaces()) != 1 {
		t.Errorf("the key is %+v (%v) in %v", pair, err, table.Keyspaces())
	}
	delete(m.keyspaces, table.Keyspaces()[0])
	if _, _, err := table.Put(t.Context(), kv.Put{Key: key}); !errors.Is(err, kv.CodeNoShard) || Unknown(err) || !strings.Contains(err.Error(), "is missing") {
		t.Errorf("a put into a shard that an operator has deleted: %v", err)
	}
}

func TestTableForgetsSplitsAfterADeletionAndARestore(t *testing.T) {
	for splits := range 2 { // before the backup
		m := newModel(t, protocol.Newest)
		table := m.create(TableOptions{})
		key := []byte(m.fill(table, 1, 1)[0])
		for range splits {
			m.splitAll(1)
		}
		backup := m.backup()
		m.splitAll(1)
		m.fill(table, 1, 1)
		m.must(m.client(firstKey, unlimited).DeleteTable(t.Context(), "t"))
		if _, _, err := table.Get(t.Context(), key); !errors.Is(err, ErrNoTable) {
			t.Errorf("a read of the deleted table: %v", err)
		}
		maps.Copy(m.keyspaces, backup)
		if pair, _, err := table.Get(t.Context(), key); pair.Version != 1 {
			t.Errorf("after %d splits the key is %+v (%v) in %v", splits, pair, err, table.Keyspaces())
		}
	}
}

func TestScanFromTheEmptyKeyIsRefused(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(byFirstPart)
	m.fill(table, 1, 1)
	err := table.Pages(t.Context(), kv.Range{Interval: kv.Interval{End: allKeys.End}}, func(kv.RangeReply, int64) error { return nil })
	if !errors.Is(err, kv.CodeEmptyKey) {
		t.Errorf("the scan ends with %v", err)
	}
}

func TestLockMustLieWithinItsRoute(t *testing.T) {
	for _, x := range []struct {
		separator, name string
		fixed           bool
		want            error
	}{{"/", "ann", false, nil}, {"/", "bob", false, ErrCrossRoute}, {"", "ann", false, ErrCrossRoute}, {"", "ann", true, nil}} {
		m := newModel(t, protocol.Newest)
		route, err := m.create(TableOptions{TableLayout: TableLayout{Shards: 1, RouteSeparator: x.separator}, Fixed: x.fixed}).Route(kv.Key([]byte("ann/")))
		m.must(err)
		lease, err := route.Grant(t.Context(), 60)
		m.must(err)
		if _, err := route.Lock(t.Context(), x.name, lease.ID, nil, nil); !errors.Is(err, x.want) {
			t.Errorf("%+v: %v", x, err)
		}
	}
}

func TestFullTableCanBeUpgraded(t *testing.T) {
	m := newModel(t, protocol.Newest)
	old := m.create(TableOptions{TableLayout: TableLayout{Shards: 1}, Fixed: true})
	m.fill(old, 1, 2000)
	m.quota = 2000
	if table, err := m.client(firstKey, unlimited).UpgradeTable(t.Context(), "t"); err != nil || !table.Grows() {
		t.Errorf("the upgrade ends with %v", err)
	}
}

func TestOnlyItsOwnPointerSplitsAShard(t *testing.T) {
	table := receiptDescriptor.table(homeOfT)
	own := shard.Header{Table: table, Children: [2]string{homeOfT + "a", homeOfT + "b"}}
	otherTable, otherRoot, child, serving := own, own, own, shard.Header{Table: table}
	otherTable.ID, otherRoot.Root, child.Depth = "bbcdefghijkl", 1, 1
	for _, h := range []shard.Header{otherTable, otherRoot, child, serving, own} {
		if got := newShardTree(table, true).roots[0].learn(h.Encode()); got != bytes.Equal(h.Encode(), own.Encode()) {
			t.Errorf("%+v counts as its pointer: %v", h, got)
		}
	}
}

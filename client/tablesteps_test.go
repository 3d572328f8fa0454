package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

const (
	firstKey, otherKey = 100, 101
	homeOfT            = "default/tables/t/"
)

func secretOf(key int) kv.Secret { return kv.Secret{Key: auth.NewSigner(testKey(key)).Public()} }

// administrators gives each of the two keys a user with the root role.
var administrators = []kv.Access{
	{Do: kv.UserAdd, User: kv.Root, Secret: secretOf(firstKey)}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
	{Do: kv.UserAdd, User: "admin", Secret: secretOf(otherKey)}, {Do: kv.UserGrant, User: "admin", Role: kv.Root},
	{Do: kv.RoleAdd, Role: "clerk"},
}

// filledTable creates table t with two shards of which one stays empty, and returns it for root.
func (m *model) filledTable(rules ...kv.Access) *Table { return m.filledTableOf(false, rules...) }

func (m *model) filledTableOf(fixed bool, rules ...kv.Access) *Table {
	ctx := m.t.Context()
	table, err := m.client(firstKey, unlimited).As(kv.Root).CreateTable(ctx, "t", TableOptions{TableLayout: TableLayout{Shards: 2, RouteSeparator: "/"}, Fixed: fixed})
	m.must(err)
	for i := range 50 { // without values, their tombstones need almost as much space
		_, _, err := table.Put(ctx, kv.Put{Key: fmt.Append(nil, "a/", i)})
		m.must(err)
	}
	for _, op := range rules {
		_, err := table.Execute(ctx, op)
		m.must(err)
	}
	return table
}

// shardsOf returns the clients of a table's known shards.
func shardsOf(t *Table) (shards []*Client) {
	for _, name := range t.Keyspaces() {
		shards = append(shards, t.home.Keyspace(name).actingAs(t.home.as))
	}
	return shards
}

// expectDeleted checks what is left of a table, and what its users are told.
func (m *model) expectDeleted(table *Table) {
	m.t.Helper()
	ctx, c := m.t.Context(), m.client(otherKey, unlimited)
	if left := m.stored(homeOfT); len(left) > 0 {
		m.t.Errorf("%d bytes remain in %v", m.bytes(homeOfT), left)
	}
	m.quota, m.capacity = 0, 0
	_, opening := c.Table(ctx, "t")
	errs := append(table.eachShard(func(c *Client) error {
		_, _, err := c.Put(ctx, kv.Put{Key: []byte("late")})
		return err
	}), opening)
	for _, err := range errs {
		if !errors.Is(err, ErrNoTable) || !strings.Contains(err.Error(), "was deleted") {
			m.t.Errorf("a user of the deleted table is told: %v", err)
		}
	}
	if names, err := c.Tables(ctx); err != nil || len(names) > 0 {
		m.t.Errorf("the tables are %v (%v)", names, err)
	}
	_, err := c.CreateTable(ctx, "t", TableOptions{})
	m.must(err)
}

// pressures are the conditions under which each operation must finish or roll back.
var pressures = map[string]func(*model){
	"with room":         func(*model) {},
	"at the quota":      func(m *model) { m.quota = 1000 },
	"on a full disk":    func(m *model) { m.capacity = 2000 },
	"with no room left": func(m *model) { m.capacity = 1 },
}

func TestTableDeletionIsInterruptedAtEveryStep(t *testing.T) {
	testenv.FullTier(t)
	interruptDeletion(t, func(ctx context.Context, c *Client) error { return c.DeleteTable(ctx, "t") })
}

func TestDropIsInterruptedAtEveryStep(t *testing.T) {
	testenv.FullTier(t)
	interruptDeletion(t, func(ctx context.Context, c *Client) error {
		table, err := c.Table(ctx, "t")
		if err != nil {
			return err
		}
		return ControlPlane{Client: c}.DropTable(ctx, table, []byte("a/"))
	})
}

func interruptDeletion(t *testing.T, remove func(context.Context, *Client) error) {
	protected := append(slices.Clip(administrators), kv.Access{Do: kv.AccessEnable})
	for _, fixed := range []bool{true, false} {
		for name, press := range pressures {
			for _, rules := range [][]kv.Access{nil, protected} {
				t.Run(fmt.Sprintf("fixed %t %s, %d rules", fixed, name, len(rules)), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						for writes, done := 1, false; !done && !t.Failed(); writes++ {
							m := newModel(t, protocol.Newest)
							table := m.filledTableOf(fixed, rules...)
							press(m)
							if done = remove(t.Context(), m.client(firstKey, writes).As(kv.Root)) == nil; !done {
								if err := remove(t.Context(), m.client(otherKey, unlimited).As("admin")); err != nil && !errors.Is(err, ErrNoTable) {
									t.Fatalf("after %d writes: %v", writes, err)
								}
							}
							m.expectDeleted(table)
						}
					})
				})
			}
		}
	}
}

// Before protocol version 3, a deletion gave the shard's root the deleter's key, and at its end a key that nobody has.
func TestDeletionOfATableWithALockedShard(t *testing.T) {
	for _, salt := range [][16]byte{lockedSalt, deletedSalt} {
		m := newModel(t, protocol.Newest)
		table := m.filledTableOf(true)
		shard := table.route([]byte("a/")).current()
		secret := kv.Secret{Key: auth.NewSigner(deletionOf(shard).deleterKey()).Public(), Salt: salt}
		m.must(rulesOf(shard).enable(t.Context(), secret))
		m.must(m.client(otherKey, unlimited).DeleteTable(t.Context(), "t"))
		if _, _, err := table.Put(t.Context(), kv.Put{Key: []byte("a/")}); !errors.Is(err, ErrNoTable) {
			t.Errorf("a put into the deleted table: %v", err)
		}
		if salt == lockedSalt {
			m.expectDeleted(table)
		}
	}
}

// The first release with tables locked a shard for the deleting key alone.
func TestDeletionThatAnEarlierReleaseHasBegun(t *testing.T) {
	for _, fixed := range []bool{true, false} {
		for _, key := range []int{firstKey, otherKey} {
			m := newModel(t, protocol.Newest)
			table := m.filledTableOf(fixed)
			shard := table.route([]byte("a/"))
			m.must(rulesOf(shard).ensure(t.Context(), rootUser(formerDeleter, secretOf(firstKey))...))
			m.must(rulesOf(shard).enable(t.Context(), secretOf(1)))
			m.must(m.client(key, unlimited).DeleteTable(t.Context(), "t"))
			if _, _, err := table.Put(t.Context(), kv.Put{Key: []byte("a/")}); !errors.Is(err, ErrNoTable) {
				t.Errorf("a put into the deleted table: %v", err)
			}
			if key == firstKey {
				m.expectDeleted(table)
			}
		}
	}
}

func TestOnlyRootDeletesATable(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.filledTable(append(slices.Clip(administrators), kv.Access{Do: kv.UserRevoke, User: "admin", Role: kv.Root},
		kv.Access{Do: kv.UserGrant, User: "admin", Role: "clerk"}, kv.Access{Do: kv.AccessEnable})...)
	if err := m.client(otherKey, unlimited).As("admin").DeleteTable(t.Context(), "t"); !errors.Is(err, kv.CodeDenied) || Unknown(err) {
		t.Errorf("a clerk's deletion: %v", err)
	}
	if _, found, err := table.Get(t.Context(), []byte("a/1")); !found {
		t.Errorf("the key is gone: %v", err)
	}
}

func TestTableCreationIsInterruptedAtEveryStep(t *testing.T) {
	t.Parallel()
	ctx, o := t.Context(), TableOptions{TableLayout: TableLayout{Shards: 1}, RootPassword: "secret"}
	for _, fixed := range []bool{true, false} {
		for writes, done := 1, false; !done && !t.Failed(); writes++ {
			m := newModel(t, protocol.Newest)
			o.Fixed = fixed
			_, err := m.client(firstKey, writes).CreateTable(ctx, "t", o)
			done = err == nil
			c := m.client(otherKey, unlimited)
			table, err := c.CreateTable(ctx, "t", o)
			if errors.Is(err, ErrTableExists) {
				table, err = c.LoginTable(ctx, "t", kv.Root, o.RootPassword)
			}
			m.must(err)
			for _, keyspace := range append(table.Keyspaces(), homeOfT) {
				if _, _, err := c.Keyspace(keyspace).Get(ctx, []byte("k")); !errors.Is(err, kv.CodeNoUser) {
					t.Errorf("after %d writes, %s is not protected: %v", writes, keyspace, err)
				}
			}
			if stored := m.stored(homeOfT); len(stored) != 2 {
				t.Errorf("after %d writes, the table has the keyspaces %v", writes, stored)
			}
		}
	}
}

func TestGrowingCreationIsInterruptedAtEveryStep(t *testing.T) {
	ctx, o := t.Context(), TableOptions{TableLayout: TableLayout{Shards: 2}}
	for _, repeat := range []bool{false, true} {
		for writes, done := 2, false; !done && !t.Failed(); writes++ {
			m := newModel(t, protocol.Newest)
			_, err := m.client(firstKey, writes).CreateTable(ctx, "t", o)
			done = err == nil
			c, want := m.client(otherKey, unlimited), 0
			if !repeat {
				m.must(c.DeleteTable(ctx, "t"))
			} else if _, err := c.CreateTable(ctx, "t", o); err == nil || errors.Is(err, ErrTableExists) {
				want = 3
			}
			if stored := m.stored(homeOfT); len(stored) != want {
				t.Errorf("after %d writes, the table has the keyspaces %v", writes, stored)
			}
		}
	}
}

func TestTableGrowsUnlessFixed(t *testing.T) {
	for fixed, shards := range map[bool]int{false: 1, true: DefaultShards} { // the model has one group
		c := newModel(t, protocol.Newest).client(firstKey, unlimited)
		table, err := c.CreateTable(t.Context(), "t", TableOptions{Fixed: fixed})
		if err != nil || table.Layout().Shards != shards || table.Grows() == fixed {
			t.Fatalf("fixed %t: %+v, %v", fixed, table, err)
		}
		if _, err := c.UpgradeTable(t.Context(), "t"); err != nil {
			t.Errorf("fixed %t: the upgrade ends with %v", fixed, err)
		}
	}
}

func TestTableCreationRollsBackWithoutSpace(t *testing.T) {
	t.Parallel()
	ctx, o := t.Context(), TableOptions{TableLayout: TableLayout{Shards: 1}, RootPassword: "secret"}
	for writes, done := 2, false; !done && !t.Failed(); writes++ {
		m := newModel(t, protocol.Newest)
		_, err := m.client(firstKey, writes).CreateTable(ctx, "t", o)
		done, m.quota, m.capacity = err == nil, 1, 1
		c, locked := m.client(otherKey, unlimited), 0
		if _, err := c.LoginTable(ctx, "t", kv.Root, o.RootPassword); errors.Is(err, ErrNoTable) {
			for _, name := range m.stored(homeOfT) {
				if state, _ := deletionOf(c.Keyspace(name)).state(ctx); state == shardProtected {
					locked++ // it has no keys, and only the password opens it
				}
			}
		}
		m.must(c.As(kv.Root).DeleteTable(ctx, "t"))
		if left := m.stored(homeOfT); len(left) != locked {
			t.Errorf("after %d writes, %v remain", writes, left)
		}
	}
	// The disk fills up after each number of bytes in turn.
	for capacity, done := 1, false; !done; capacity += 100 {
		m := newModel(t, protocol.Newest)
		m.capacity = capacity
		c := m.client(firstKey, unlimited)
		_, err := c.CreateTable(ctx, "t", o)
		if done = err == nil; Unknown(err) {
			_, _ = c.LoginTable(ctx, "t", kv.Root, o.RootPassword)
			if err := c.As(kv.Root).DeleteTable(ctx, "t"); !errors.Is(err, ErrNoTable) {
				m.must(err)
			}
		}
		if shards := slices.DeleteFunc(m.stored(homeOfT), func(name string) bool { return name == homeOfT }); !done && len(shards) > 0 {
			t.Errorf("with %d bytes of room, %v remain", capacity, shards)
		}
	}
}

// rules describes the access rules of each shard and of the home.
func (m *model) rules(table *Table) (all []string) {
	for _, c := range append(shardsOf(table), table.home) {
		var text strings.Builder
		for _, op := range []kv.Access{{Do: kv.AccessStatus}, {Do: kv.UserList}, {Do: kv.RoleList}, {Do: kv.UserGet, User: "admin"}, {Do: kv.RoleGet, Role: "clerk"}} {
			reply, _, err := execute[kv.AccessReply](m.t.Context(), c, op)
			fmt.Fprintln(&text, reply.Enabled, reply.Names, reply.Permissions, err)
		}
		all = append(all, text.String())
	}
	return all
}

func TestAccessChangesAreInterruptedAtEveryStep(t *testing.T) {
	ctx, enable := t.Context(), kv.Access{Do: kv.AccessEnable}
	permission := kv.Permission{Interval: kv.Prefix([]byte("a")), Read: true}
	for _, x := range []struct{ do, undo kv.Access }{
		{enable, kv.Access{Do: kv.AccessDisable}},
		{kv.Access{Do: kv.UserAdd, User: "ann"}, kv.Access{Do: kv.UserDelete, User: "ann"}},
		{kv.Access{Do: kv.RoleAdd, Role: "auditor"}, kv.Access{Do: kv.RoleDelete, Role: "auditor"}},
		{kv.Access{Do: kv.UserGrant, User: "admin", Role: "clerk"}, kv.Access{Do: kv.UserRevoke, User: "admin", Role: "clerk"}},
		{kv.Access{Do: kv.RoleGrant, Role: "clerk", Permission: permission}, kv.Access{Do: kv.RoleRevoke, Role: "clerk", Permission: permission}},
	} {
		rules := administrators
		if x.do.Do != kv.AccessEnable {
			rules = append(slices.Clip(rules), enable)
		}
		m := newModel(t, protocol.Newest)
		table := m.filledTable(rules...)
		change := func(key, writes int, op kv.Access) error {
			user := map[int]string{firstKey: kv.Root, otherKey: "admin"}[key]
			if op.Do == kv.AccessEnable {
				user = "" // nobody can have logged in yet
			}
			table, err := m.client(key, writes).As(user).Table(ctx, "t")
			if err == nil {
				_, err = table.Execute(ctx, op)
			}
			return err
		}
		before := m.rules(table)
		m.must(change(firstKey, unlimited, x.do))
		after := m.rules(table)
		m.must(change(firstKey, unlimited, x.undo))
		for name, press := range pressures {
			for writes := 1; writes <= 5; writes++ {
				m.quota, m.capacity = 0, 0
				_ = change(firstKey, writes, x.do)
				press(m)
				err := change(otherKey, unlimited, x.do)
				if now := m.rules(table); !lacksSpace(err) && !slices.Equal(now, after) {
					t.Errorf("verb %d %s, repeated after %d writes (%v): %q", x.do.Do, name, writes, err, now)
				}
				_ = change(firstKey, writes, x.undo)
				err = change(otherKey, unlimited, x.undo)
				if now := m.rules(table); !slices.Equal(now, before) {
					t.Fatalf("verb %d %s, undone after %d writes (%v): %q", x.do.Do, name, writes, err, now)
				}
			}
		}
	}
}

func TestAccessChangeIsUndoneWhereAShardIsEmptyAndTheDiskFull(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.filledTable()
	m.must(rulesOf(table.route([]byte("a/"))).ensure(t.Context(), kv.Access{Do: kv.UserAdd, User: "ann"}))
	m.capacity = 1
	_, err := table.Execute(t.Context(), kv.Access{Do: kv.UserDelete, User: "ann"})
	m.must(err)
}

func TestInterruptedPasswordChangeCanBeFinished(t *testing.T) {
	t.Parallel()
	ctx, m := t.Context(), newModel(t, protocol.Newest)
	table, err := m.client(firstKey, unlimited).CreateTable(ctx, "t", TableOptions{TableLayout: TableLayout{Shards: 2}, RootPassword: "old"})
	m.must(err)
	secret, err := NewSecret(ctx, "new")
	m.must(err)
	change := kv.Access{Do: kv.UserKey, User: kv.Root, Secret: secret}
	m.must(rulesOf(shardsOf(table)[0]).ensure(ctx, change))
	c := m.client(otherKey, unlimited)
	for _, password := range []string{"old", "new"} {
		if _, err := c.LoginTable(ctx, "t", kv.Root, password); !errors.Is(err, kv.CodeLoginFailed) || !strings.Contains(err.Error(), "other password") {
			t.Fatalf("the %s password: %v", password, err)
		}
	}
	table, err = c.As(kv.Root).Table(ctx, "t")
	m.must(err)
	_, err = table.Execute(ctx, change)
	m.must(err)
	_, err = c.LoginTable(ctx, "t", kv.Root, "new")
	m.must(err)
}

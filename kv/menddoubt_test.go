package kv_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/kv"
)

func TestReplayOnALostLeaseIsListed(t *testing.T) {
	h := newDamagedHistory(1)
	h.run(kv.Grant{ID: 1, TTL: 60}, kv.Put{Key: []byte("k1"), Value: []byte("old")})
	h.damage([]byte{4})
	h.run(kv.Replay{Revision: 9, Events: []kv.Event{
		{KV: kv.KV{Key: []byte("k1"), Value: []byte("new"), Create: 2, Mod: 9, Version: 2}},
		{KV: kv.KV{Key: []byte("k2"), Create: 9, Mod: 9, Version: 1, Lease: 1}},
	}})
	if h.check(t, 0) != 1 {
		t.Error("the replay has changed no key")
	}
}

// The old group had deleted the large values, so its answer was short.
func TestWriteThatKeptKeysMakeTooLargeIsListed(t *testing.T) {
	h, large := newDamagedHistory(1), kv.Prefix([]byte("large"))
	for i := range kv.MaxPayload>>16 + 1 {
		h.whole.do(kv.Put{Key: fmt.Append(nil, "large", i), Value: make([]byte, 1<<16)}, h.now)
	}
	h.run(kv.Put{Key: []byte("k1"), Value: []byte("old")}, kv.Put{Key: []byte("k9"), Value: []byte("v")})
	h.damage([]byte("\x02k9\x00"))
	h.run(kv.Txn{Compares: []kv.Compare{kv.ValueIs([]byte("k9"), []byte("v"))}, Then: []kv.Op{kv.DeleteRange{Interval: large}}},
		kv.Txn{Then: []kv.Op{kv.DeleteRange{Interval: large, PrevKV: true}, kv.Put{Key: []byte("k1"), Value: []byte("new")}}})
	if string(h.truth()["k1"].Value) != "new" || !listsKey(h.mended.Finish(h.rest), "k1") {
		t.Error("the key has not changed, or is not listed")
	}
}

func TestKeyWhoseLeaseHasLostItsExtensionIsListed(t *testing.T) {
	h := newDamagedHistory(1)
	h.run(kv.Grant{ID: 1, TTL: 30}, kv.Grant{ID: 2, TTL: 5}, kv.Put{Key: []byte("k1"), Lease: 1})
	h.now += 20_000 // an outage, which starts both TTLs again
	h.wait(1000)
	h.damage([]byte{7})
	h.wait(15_000)
	h.run(kv.KeepAlive{ID: 1})
	items := h.mended.Finish(h.rest)
	if len(h.truth()) != 1 {
		t.Fatal("the outage has not extended the lease")
	}
	requireRightOrListed(t, 0, h.truth(), h.rest.pairs(h.now), items)
}

// Only the short lease has made the old group notice the outage.
func TestLostLeaseEndsNoOtherEarly(t *testing.T) {
	h := newDamagedHistory(1)
	h.run(kv.Grant{ID: 1, TTL: 30}, kv.Grant{ID: 2, TTL: 5}, kv.Put{Key: []byte("k1"), Lease: 1})
	h.damage([]byte{4, 0, 0, 0, 0, 0, 0, 0, 2})
	h.now += 12_000
	h.wait(20_000)
	h.run(kv.KeepAlive{ID: 1})
	if h.check(t, 0); !h.mustExist["k1"] {
		t.Error("the outage has not extended the lease")
	}
}

// A short lease that may have been granted decides whether the old group has noticed the outage, and extended the other.
func TestLeaseInDoubtPutsOverdueOnesInDoubt(t *testing.T) {
	short, put := kv.Grant{ID: 2, TTL: 5}, kv.Put{Key: []byte("k1"), Lease: 1}
	for _, c := range []struct{ granted, hasKey bool }{{true, true}, {true, false}, {false, true}} {
		h := newDamagedHistory(1)
		if h.run(kv.Grant{ID: 1, TTL: 30}); c.hasKey {
			h.run(put)
		}
		h.damage()
		if h.mended.Doubt(h.rest, mendCall(short, h.now)); c.granted {
			h.whole.do(short, h.now)
		}
		h.now += 12_000
		if h.wait(20_000); !c.hasKey {
			h.run(put)
		}
		if _, lives := h.truth()["k1"]; lives != c.granted {
			t.Fatalf("%+v: the old group has the key: %t", c, lives)
		}
		h.check(t, 0)
	}
}

// While authentication is disabled, the role root can be deleted or taken from the user root.
func TestRevokedRootRoleDoesNotReturn(t *testing.T) {
	as := func(user string, op kv.Op) kv.Op { return kv.As{User: user, Op: op} }
	disable, deleteRole := kv.Access{Do: kv.AccessDisable}, kv.Access{Do: kv.RoleDelete, Role: kv.Root}
	for _, c := range []struct {
		name, row, user string
		before, later   []kv.Op
	}{
		{"the role is lost", "\x08\x02root", "admin", []kv.Op{as(kv.Root, disable)},
			[]kv.Op{deleteRole, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, kv.Access{Do: kv.AccessEnable}}},
		{"who disables authentication is lost", "\x08\x01admin", kv.Root, nil,
			[]kv.Op{as("admin", disable), as(kv.Root, kv.Access{Do: kv.UserDelete, User: kv.Root})}},
	} {
		r := withReader(t)
		for _, op := range c.before {
			r.do(op, 2)
		}
		rest, m := r.without(nil, 2, func(key []byte) bool { return string(key) == c.row })
		for _, op := range c.later {
			if code := r.do(op, 3).Code; code != kv.CodeOK {
				t.Fatalf("%s: %+v: %v", c.name, op, code)
			}
			rest.repeat(m, op, 3)
		}
		m.Finish(rest)
		if rest.do(as(c.user, kv.Access{Do: kv.UserList}), 4).Code == kv.CodeOK {
			t.Errorf("%s: %s has the role root again", c.name, c.user)
		}
	}
}

// A deletion removes the rows in ascending order, except for the head.
func TestHalfDeletedKeyspaceListsEveryKeyThatItKeeps(t *testing.T) {
	h := newDamagedHistory(1)
	for range 70 {
		h.step()
	}
	h.run(kv.Grant{ID: 9, TTL: 60}, kv.Put{Key: []byte("k9"), Value: make([]byte, 300), Lease: 9})
	for deleted, more := 0, true; more; deleted++ {
		rest, rows := newMendRows(), 0
		h.whole.Scan(nil, nil, func(key, value []byte) bool {
			if more = rows > deleted; more || rows == 0 {
				rest.Set(bytes.Clone(key), bytes.Clone(value))
			}
			rows++
			return true
		})
		m := kv.Machine{}.Mender().Mend(&loss.Keyspace{Rows: rest, Void: true, Busy: true, Time: h.now, Pause: func() {}})
		items, got := m.Finish(rest), rest.pairs(h.now)
		if kept := requireRightOrListed(t, uint64(deleted), nil, got, items); deleted == 0 && kept != len(h.truth()) {
			t.Errorf("%d of %d keys are kept", kept, len(h.truth()))
		}
	}
}

// If the keyspace was deleted, so was the lease, and the put was refused.
func TestPutOnALeaseIsInDoubtAfterADropInDoubt(t *testing.T) {
	r := newMendRows()
	r.do(kv.Grant{ID: 1, TTL: 60}, 1)
	rest, m := r.without(nil, 2, func([]byte) bool { return false })
	m.Doubt(rest, mendCall(kv.Drop{}, 3))
	rest.repeat(m, kv.Put{Key: []byte("k"), Lease: 1}, 4)
	if items := m.Finish(rest); !listsKey(items, "k") {
		t.Errorf("the list is %+v", items)
	}
}

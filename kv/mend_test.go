package kv_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// mendRows is a keyspace of the newest protocol version.
type mendRows struct{ machine.Rows }

func (mendRows) Protocol() int { return protocol.Newest }

func newMendRows() mendRows { return mendRows{storage.NewMemRows()} }

func mendCall(op kv.Op, now int64) machine.Call {
	return machine.Call{Op: op.Encode(), Time: now, Protocol: protocol.Newest, Delegate: true}
}

func (r mendRows) do(op kv.Op, now int64) kv.Result {
	result, err := kv.DecodeResult(kv.Machine{}.Execute(r, mendCall(op, now)))
	if err != nil {
		panic(err)
	}
	return result
}

func (r mendRows) repeat(m loss.Mended, op kv.Op, now int64) {
	m.Repeat(r, mendCall(op, now), func() []byte { return kv.Machine{}.Execute(r, mendCall(op, now)) })
}

func (r mendRows) pairs(now int64) map[string]kv.KV {
	all := map[string]kv.KV{}
	for _, pair := range r.do(kv.Range{Interval: kv.Prefix([]byte("k"))}, now).Reply.(kv.RangeReply).KVs {
		all[string(pair.Key)] = pair
	}
	return all
}

// without returns a mended copy that has lost a span, and the values of the rows that lose selects.
func (r mendRows) without(spans []loss.Span, now int64, lose func(key []byte) bool) (mendRows, loss.Mended) {
	rest, d := newMendRows(), loss.Damage{Spans: spans}
	r.Scan(nil, nil, func(key, value []byte) bool {
		switch {
		case d.Hides(key, loss.Next(key)):
		case len(value) > 0 && lose(key):
			d.Rows = append(d.Rows, loss.Row{Key: bytes.Clone(key), Digest: sha256.Sum256(value), Length: len(value)})
		default:
			rest.Set(bytes.Clone(key), bytes.Clone(value))
		}
		return true
	})
	return rest, kv.Machine{}.Mender().Mend(&loss.Keyspace{Rows: rest, Damage: d, Time: now, Pause: func() {}})
}

func listsKey(items []loss.Item, key string) bool {
	return slices.ContainsFunc(items, func(x loss.Item) bool {
		return x.Kind == loss.Key && string(x.Key) == key || x.Kind == loss.Range && key >= string(x.Key) && (x.End == nil || key < string(x.End))
	})
}

// randomWrite returns an operation whose compares often hold for these pairs.
func randomWrite(rng *rand.Rand, pairs map[string]kv.KV, now int64) kv.Op {
	key := func() []byte { return []byte("k" + []string{"", "\x00"}[rng.IntN(2)] + fmt.Sprint(rng.IntN(12))) }
	put := kv.Put{Key: key(), Value: bytes.Repeat(fmt.Append(nil, now), 1+rng.IntN(2)*200), Lease: int64(rng.IntN(3) * rng.IntN(2))}
	seen := key()
	pair := pairs[string(seen)]
	switch rng.IntN(14) {
	case 0:
		return kv.DeleteRange{Interval: kv.Key(key())}
	case 1:
		return kv.DeleteRange{Interval: kv.Prefix(key())}
	case 2, 3:
		return kv.Grant{ID: 1 + rng.Int64N(2), TTL: 3600}
	case 4:
		return kv.Revoke{ID: 1 + rng.Int64N(4)}
	case 5:
		return kv.Compact{Revision: pair.Mod}
	case 6:
		return kv.Put{Key: key(), IgnoreValue: true}
	case 7:
		return kv.Txn{Compares: []kv.Compare{kv.ModIs(seen, pair.Mod)}, Then: []kv.Op{put}}
	case 8:
		return kv.Txn{Compares: []kv.Compare{kv.ValueIs(seen, pair.Value)}, Then: []kv.Op{put}, Else: []kv.Op{kv.DeleteRange{Interval: kv.Key(key())}}}
	case 9:
		return kv.Txn{Compares: []kv.Compare{{Interval: kv.Key(seen), Target: kv.TargetVersion, Number: pair.Version}}, Then: []kv.Op{put}}
	}
	return put
}

// randomSpan returns one whose bounds are prefixes of rows, as the separators of a tree are.
func randomSpan(rng *rand.Rand, r mendRows) []loss.Span {
	var bounds [][]byte
	r.Scan(nil, nil, func(key, _ []byte) bool {
		bounds = append(bounds, bytes.Clone(key[:1+rng.IntN(len(key))]))
		return true
	})
	slices.SortFunc(bounds, bytes.Compare)
	at := rng.IntN(len(bounds))
	if lo, hi := bounds[at], bounds[min(at+1+rng.IntN(20), len(bounds)-1)]; bytes.Compare(lo, hi) < 0 && lo[0] > 1 {
		return []loss.Span{{Lo: lo, Hi: hi}}
	}
	return nil
}

func TestMendedKeyIsRightOrListed(t *testing.T) {
	kept, listed := 0, 0
	for seed := range uint64(400) {
		rng, whole, now := rand.New(rand.NewPCG(seed, 1)), newMendRows(), int64(1e6)
		for ; now < 1e6+60; now++ {
			whole.do(randomWrite(rng, whole.pairs(now), now), now)
		}
		var spans []loss.Span
		if seed%3 == 0 {
			spans = randomSpan(rng, whole)
		}
		rest, m := whole.without(spans, now, func([]byte) bool { return rng.IntN(12) == 0 })
		for end := now + int64(seed%4*10); now < end; now++ {
			op := randomWrite(rng, whole.pairs(now), now)
			whole.do(op, now)
			rest.repeat(m, op, now)
		}
		items := m.Finish(rest)
		kv.Machine{}.ResetAccess(rest) // an empty keyspace without a head is locked
		want, got := whole.pairs(now), rest.pairs(now)
		requireRightOrListed(t, seed, want, got, items)
		for key := range want {
			if listsKey(items, key) {
				listed++
			} else {
				kept++
			}
		}
		requireUsable(t, seed, rest, now)
	}
	if listed == 0 || kept < 2*listed {
		t.Errorf("%d keys were kept and %d lost", kept, listed)
	}
}

// requireUsable ends the leases, deletes the other keys and compacts, after which no data may be left.
func requireUsable(t *testing.T, seed uint64, r mendRows, now int64) {
	r.do(kv.Revoke{ID: 1}, now)
	r.do(kv.Revoke{ID: 2}, now)
	for key, pair := range r.pairs(now) {
		if pair.Lease != 0 {
			t.Fatalf("seed %d: %q outlives its lease", seed, key)
		}
	}
	r.do(kv.DeleteRange{Interval: kv.Prefix([]byte("k"))}, now)
	r.do(kv.Compact{Revision: r.do(kv.Put{Key: []byte("other")}, now).Revision}, now)
	r.Scan([]byte{2, 'k'}, []byte{2, 'l'}, func(key, _ []byte) bool {
		t.Fatalf("seed %d: row %q is left", seed, key)
		return false
	})
}

func TestMendedLeaseExpiresWithItsKeys(t *testing.T) {
	const granted, end = 1000, 6000
	r := newMendRows()
	for id, key := range []string{"k1", "k2"} {
		r.do(kv.Grant{ID: int64(id + 1), TTL: 5}, granted)
		r.do(kv.Put{Key: []byte(key), Lease: int64(id + 1)}, granted)
	}
	rest, m := r.without(nil, granted, func(key []byte) bool { return key[0] == 3 }) // only history
	m.Finish(rest)
	if due, keys := (kv.Machine{}).Due(rest), len(rest.pairs(granted)); due == 0 || due > end || keys != 2 {
		t.Errorf("it has %d keys, and is due at %d for leases that end at %d", keys, due, end)
	}
	for now := int64(granted); now <= end; now += 100 {
		kv.Machine{}.Expire(rest, now)
	}
	if left := rest.pairs(end); len(left) != 0 {
		t.Errorf("%d keys outlive their leases", len(left))
	}
}

// withReader returns a keyspace with authentication, in which alice may read k through a role, and admin is a second root.
func withReader(t *testing.T) mendRows {
	r := newMendRows()
	for _, op := range []kv.Op{
		kv.Put{Key: []byte("k"), Value: []byte("secret")},
		kv.Access{Do: kv.UserAdd, User: kv.Root}, kv.Access{Do: kv.UserAdd, User: "admin"}, kv.Access{Do: kv.UserAdd, User: "alice"},
		kv.Access{Do: kv.RoleAdd, Role: kv.Root}, kv.Access{Do: kv.RoleAdd, Role: "reader"},
		kv.Access{Do: kv.RoleGrant, Role: "reader", Permission: kv.Permission{Interval: kv.Key([]byte("k")), Read: true}},
		kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, kv.Access{Do: kv.UserGrant, User: "admin", Role: kv.Root},
		kv.Access{Do: kv.UserGrant, User: "alice", Role: "reader"}, kv.Access{Do: kv.AccessEnable},
	} {
		if code := r.do(op, 1).Code; code != kv.CodeOK {
			t.Fatalf("%+v: %v", op, code)
		}
	}
	return r
}

func TestLostRowsGiveNoRights(t *testing.T) {
	read := kv.Range{Interval: kv.Key([]byte("k"))}
	as := func(user string, op kv.Op) kv.Op { return kv.As{User: user, Op: op} }
	grant := kv.Access{Do: kv.RoleGrant, Role: "reader", Permission: kv.Permission{Interval: read.Interval, Read: true}}
	for _, c := range []struct {
		name, row string
		later     []kv.Op
		alice     kv.Code
		listed    string
	}{
		{"the head", "\x01", nil, kv.CodeOK, "authentication"},
		{"another user", "\x08\x01admin", nil, kv.CodeOK, "admin"},
		{"the user", "\x08\x01alice", nil, kv.CodeDenied, "alice"},
		{"a role that is made again", "\x08\x02reader", []kv.Op{as(kv.Root, kv.Access{Do: kv.RoleDelete, Role: "reader"}),
			as(kv.Root, kv.Access{Do: kv.RoleAdd, Role: "reader"}), as(kv.Root, grant)}, kv.CodeDenied, "reader"},
		{"who revokes a role", "\x08\x01admin", []kv.Op{as("admin", kv.Access{Do: kv.UserRevoke, User: "alice", Role: "reader"})}, kv.CodeDenied, "alice"},
		{"who deletes a role", "\x08\x01admin", []kv.Op{as("admin", kv.Access{Do: kv.RoleDelete, Role: "reader"})}, kv.CodeDenied, "reader"},
		{"who deletes a role that is made again", "\x08\x01admin", []kv.Op{as("admin", kv.Access{Do: kv.RoleDelete, Role: "reader"}),
			as(kv.Root, kv.Access{Do: kv.RoleAdd, Role: "reader"}), as(kv.Root, grant)}, kv.CodeDenied, "reader"},
		{"who deletes the keyspace", "\x08\x01admin", []kv.Op{as("admin", kv.Drop{Lock: true})}, kv.CodeDenied, "alice"},
		{"a user whose second add was refused", "\x08\x01alice", []kv.Op{as(kv.Root, kv.Access{Do: kv.UserAdd, User: "alice"}),
			as(kv.Root, kv.Access{Do: kv.UserGrant, User: "alice", Role: "reader"})}, kv.CodeDenied, "alice"},
	} {
		rest, m := withReader(t).without(nil, 2, func(key []byte) bool { return string(key) == c.row })
		for _, op := range c.later {
			rest.repeat(m, op, 3)
		}
		items := m.Finish(rest)
		if anybody, alice := rest.do(read, 4).Code, rest.do(as("alice", read), 4).Code; anybody != kv.CodeNoUser || alice != c.alice {
			t.Errorf("without %s, anybody gets %q and alice %q", c.name, anybody, alice)
		}
		if !slices.ContainsFunc(items, func(x loss.Item) bool { return strings.Contains(x.Name, c.listed) }) || listsKey(items, "k") != strings.HasSuffix(c.name, "keyspace") {
			t.Errorf("without %s, the list is %+v", c.name, items)
		}
	}
}

func TestLostPendingDeleteListsTheOlderKeys(t *testing.T) {
	r := newMendRows()
	for i := range 2100 {
		r.do(kv.Put{Key: fmt.Appendf(nil, "k%04d", i)}, 1)
	}
	r.do(kv.DeleteRange{Interval: kv.Prefix([]byte("k"))}, 1)
	r.do(kv.Put{Key: []byte("ka")}, 1)
	for _, row := range []byte{12, 3} { // the pending delete, or only history
		pending := false
		rest, m := r.without(nil, 2, func(key []byte) bool {
			pending = pending || key[0] == 12
			return key[0] == row
		})
		outdated := requireRightOrListed(t, 0, r.pairs(2), rest.pairs(2), m.Finish(rest))
		if !pending || (outdated > 0) != (row == 12) {
			t.Errorf("without the rows of tag %d, %d keys are back; a delete was pending: %t", row, outdated, pending)
		}
	}
}

func TestUnfinishedRestoreIsNotServed(t *testing.T) {
	saved := newMendRows()
	saved.do(kv.Put{Key: []byte("k")}, 1)
	for _, finished := range []bool{false, true} {
		r := newMendRows()
		saved.Scan(nil, nil, func(key, value []byte) bool {
			kv.Machine{}.RestoreRow(r, bytes.Clone(key), bytes.Clone(value))
			return true
		})
		if finished {
			kv.Machine{}.FinishRestore(r, machine.Call{Time: 2, Protocol: protocol.Newest})
		}
		items := kv.Machine{}.Mender().Mend(&loss.Keyspace{Rows: r, Restoring: true, Pause: func() {}}).Finish(r)
		if open := r.do(kv.Range{Interval: kv.Key([]byte("k"))}, 3).Code == kv.CodeOK; open != finished || listsKey(items, "not loaded yet") == finished {
			t.Errorf("finished %t: anybody may read: %t, and the list is %+v", finished, open, items)
		}
		kv.Machine{}.ResetAccess(r)
		if kept := len(r.pairs(3)) == 1; kept != finished || listsKey(items, "k") == finished {
			t.Errorf("finished %t: the key is kept: %t, and the list is %+v", finished, kept, items)
		}
	}
}

func TestKeyThatHasLostItsValueIsNotSaidToKeepIt(t *testing.T) {
	r := newMendRows()
	for now := range int64(2) {
		r.do(kv.Put{Key: []byte("k"), Value: make([]byte, 2000)}, now)
	}
	rest, m := r.without(nil, 2, func(key []byte) bool { return key[0] >= tagVersion })
	items := m.Finish(rest)
	if !listsKey(items, "k") || slices.ContainsFunc(items, func(x loss.Item) bool { return strings.Contains(x.Name, "keep their values") }) {
		t.Errorf("the list is %+v", items)
	}
}

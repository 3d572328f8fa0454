package kv_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// damagedHistory runs the same random requests on an intact keyspace, and from some point on a damaged copy too.
type damagedHistory struct {
	rng         *rand.Rand
	now         int64
	guarded     bool // authentication is enabled
	whole, rest mendRows
	mended      loss.Mended // nil before the damage

	mustExist map[string]bool // keys whose rows were intact, and that have existed ever since
	refused   int
}

func newDamagedHistory(seed uint64) *damagedHistory {
	h := &damagedHistory{rng: rand.New(rand.NewPCG(seed, 2)), now: 1e6, guarded: seed%2 == 0, whole: newMendRows()}
	if !h.guarded {
		return h
	}
	ops := []kv.Op{kv.Access{Do: kv.UserAdd, User: kv.Root}, kv.Access{Do: kv.RoleAdd, Role: kv.Root}, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}}
	for _, name := range []string{"k", "k1"} { // each may write the keys that begin with its name
		ops = append(ops, kv.Access{Do: kv.UserAdd, User: name}, kv.Access{Do: kv.RoleAdd, Role: name}, kv.Access{Do: kv.UserGrant, User: name, Role: name},
			kv.Access{Do: kv.RoleGrant, Role: name, Permission: kv.Permission{Interval: kv.Prefix([]byte(name)), Read: true, Write: true}})
	}
	for _, op := range append(ops, kv.Access{Do: kv.AccessEnable}) {
		h.whole.do(op, h.now)
	}
	return h
}

func (h *damagedHistory) truth() map[string]kv.KV {
	all := map[string]kv.KV{}
	for _, pair := range h.whole.do(kv.As{User: kv.Root, Op: kv.Range{Interval: kv.Prefix([]byte("k"))}}, h.now).Reply.(kv.RangeReply).KVs {
		all[string(pair.Key)] = pair
	}
	return all
}

func (h *damagedHistory) request() (op kv.Op) {
	switch lease := h.rng.Int64N(4); h.rng.IntN(8) {
	case 0:
		op = kv.Grant{ID: lease, TTL: 2 + h.rng.Int64N(8)}
	case 1:
		op = kv.KeepAlive{ID: lease}
	case 2:
		op = kv.Put{Key: fmt.Append(nil, "k", h.rng.IntN(12)), Value: fmt.Append(nil, h.now), Lease: lease}
	default:
		op = randomWrite(h.rng, h.truth(), h.now)
	}
	if _, revokes := op.(kv.Revoke); revokes && h.rng.IntN(4) == 0 {
		op = kv.Revoke{}
	}
	if user := []string{kv.Root, "k", "k", "k1", "k1", "", "nobody"}[h.rng.IntN(7)]; h.guarded && user != "" {
		return kv.As{User: user, Op: op}
	}
	return op
}

func (h *damagedHistory) wait(millis int64) {
	for end := h.now + millis; h.now < end; {
		h.now += 100
		for _, r := range []mendRows{h.whole, h.rest} {
			if r.Rows != nil && (kv.Machine{}).Due(r) != 0 && (kv.Machine{}).Due(r) <= h.now {
				if r == h.rest {
					h.mended.(loss.ExpiryGuard).BeforeExpire(r, h.now)
				}
				kv.Machine{}.Expire(r, h.now)
			}
		}
	}
	h.forgetDeleted()
}

func (h *damagedHistory) run(ops ...kv.Op) {
	for _, op := range ops {
		if code := h.whole.do(op, h.now).Code; h.mended != nil {
			if h.rest.repeat(h.mended, op, h.now); code != kv.CodeOK {
				h.refused++
			}
		}
		h.forgetDeleted()
	}
}

// step lets some time pass, and runs one request. Now and then a lost session hides whether it has run.
func (h *damagedHistory) step() {
	h.wait(1 + h.rng.Int64N(400))
	op := h.request()
	if h.mended == nil || h.rng.IntN(30) > 0 {
		h.run(op)
		return
	}
	if h.mended.Doubt(h.rest, mendCall(op, h.now)); h.rng.IntN(2) == 0 {
		h.whole.do(op, h.now)
		h.forgetDeleted()
	}
}

func (h *damagedHistory) forgetDeleted() {
	truth := h.truth()
	maps.DeleteFunc(h.mustExist, func(key string, _ bool) bool { _, exists := truth[key]; return !exists })
}

// randomBlock returns some adjacent rows.
func (h *damagedHistory) randomBlock() [][]byte {
	var rows [][]byte
	h.whole.Scan(nil, nil, func(key, _ []byte) bool {
		rows = append(rows, bytes.Clone(key))
		return true
	})
	tag := rows[h.rng.IntN(len(rows))][0] // most rows are history
	if h.rng.IntN(2) == 0 {
		tag = []byte{1, 4, 7, 8}[h.rng.IntN(4)] // the head, leases, their checks, and access rules
	}
	first, _ := slices.BinarySearchFunc(rows, []byte{tag}, bytes.Compare)
	end, _ := slices.BinarySearchFunc(rows, []byte{tag + 1}, bytes.Compare)
	first += h.rng.IntN(max(end-first, 1))
	return rows[first:min(first+1+h.rng.IntN(12), len(rows))]
}

// damage loses the values of the rows that begin with some prefixes.
func (h *damagedHistory) damage(block ...[]byte) {
	h.mustExist = map[string]bool{}
	for key := range h.truth() {
		h.mustExist[key] = true
	}
	for key := range h.mustExist {
		stem := slices.Concat([]byte{2}, bytes.ReplaceAll([]byte(key), []byte{0}, []byte{0, 0xff}), []byte{0})
		for _, row := range block {
			value, _ := h.whole.Get(row)
			if bytes.HasPrefix(row, stem) || row[0] == 3 && len(value) > 200 && bytes.Contains(value, []byte(key)) { // a version, or a large value
				delete(h.mustExist, key)
			}
		}
	}
	h.rest, h.mended = h.whole.without(nil, h.now, func(row []byte) bool {
		return slices.ContainsFunc(block, func(prefix []byte) bool { return bytes.HasPrefix(row, prefix) })
	})
}

// check finishes the recovery, and returns how many keys are outdated.
func (h *damagedHistory) check(t *testing.T, seed uint64) int {
	t.Helper()
	items := h.mended.Finish(h.rest)
	kv.Machine{}.ResetAccess(h.rest)
	got := h.rest.pairs(h.now)
	for key := range h.mustExist {
		if _, exists := got[key]; !exists {
			t.Fatalf("seed %d: %q is missing, although its rows were intact", seed, key)
		}
	}
	return requireRightOrListed(t, seed, h.truth(), got, items)
}

func TestDoubtDeletesNoKey(t *testing.T) {
	var intact, outdated, refused int
	for seed := range uint64(testenv.Runs(2000)) {
		h := newDamagedHistory(seed)
		for range 70 {
			h.step()
		}
		h.damage(h.randomBlock()...)
		for range h.rng.IntN(50) {
			h.step()
		}
		intact, outdated, refused = intact+len(h.mustExist), outdated+h.check(t, seed), refused+h.refused
	}
	if outdated == 0 || refused == 0 || intact < outdated {
		t.Errorf("the seeds have %d intact keys, %d outdated ones and %d refused requests", intact, outdated, refused)
	}
}

func TestEndOfALeaseDeletesNoKeyInDoubt(t *testing.T) {
	as := func(user string, op kv.Op) kv.Op { return kv.As{User: user, Op: op} }
	put := func(key string, lease int64) kv.Op { return kv.Put{Key: []byte(key), Value: []byte("v"), Lease: lease} }
	ifLost := func(op kv.Op) kv.Op {
		return as("k", kv.Txn{Compares: []kv.Compare{kv.ValueIs([]byte("k9"), []byte("v"))}, Then: []kv.Op{op}})
	}
	for name, c := range map[string]struct {
		leaseOfLost int64
		later       []kv.Op
		wait        int64
	}{
		"the key may have left it":          {0, []kv.Op{ifLost(put("k1", 0))}, 6000},
		"a lost key forbade the revocation": {1, []kv.Op{as("k1", kv.Revoke{ID: 1})}, 0},
		"a key in doubt forbade it":         {0, []kv.Op{ifLost(put("k2", 1)), as("k1", kv.Revoke{ID: 1})}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			h := newDamagedHistory(0)
			h.run(as("k", kv.Grant{ID: 1, TTL: 5}), as("k", put("k1", 1)), as("k", put("k9", c.leaseOfLost)))
			h.damage([]byte("\x02k9\x00"))
			h.run(c.later...)
			h.wait(c.wait)
			if h.check(t, 0); !h.mustExist["k1"] {
				t.Error("the history has deleted the key")
			}
		})
	}
}

// requireRightOrListed returns how many keys have a wrong value or should not exist.
func requireRightOrListed(t *testing.T, seed uint64, want, got map[string]kv.KV, items []loss.Item) (outdated int) {
	t.Helper()
	for key, pair := range got {
		if truth, exists := want[key]; exists && bytes.Equal(pair.Value, truth.Value) && pair.Lease == truth.Lease {
			continue
		}
		if outdated++; !slices.ContainsFunc(items, func(x loss.Item) bool { return x.Kept && string(x.Key) == key }) {
			t.Fatalf("seed %d: %q has %.20q with lease %d, want %.20q with %d, and is not among %+v", seed, key, pair.Value, pair.Lease, want[key].Value, want[key].Lease, items)
		}
	}
	for key := range want {
		if _, has := got[key]; !has && !listsKey(items, key) {
			t.Fatalf("seed %d: %q is missing, and not among %+v", seed, key, items)
		}
	}
	for _, x := range items {
		if _, has := got[string(x.Key)]; x.Kind == loss.Key && has != x.Kept {
			t.Fatalf("seed %d: %+v is listed, and exists: %t", seed, x, has)
		}
	}
	return outdated
}

func TestRefusalThatNoLossExplainsPutsNothingInDoubt(t *testing.T) {
	r := withReader(t)
	r.do(kv.As{User: kv.Root, Op: kv.Grant{ID: 1, TTL: 60}}, 1)
	rest, m := r.without(nil, 2, func(key []byte) bool { return string(key) == "\x08\x02reader" || key[0] == 4 }) // a role and the lease
	rest.repeat(m, kv.DeleteRange{Interval: kv.Prefix([]byte("k"))}, 3)
	rest.repeat(m, kv.As{User: kv.Root, Op: kv.Revoke{}}, 3)
	items := m.Finish(rest)
	if (kv.Machine{}).ResetAccess(rest); listsKey(items, "k") || len(rest.pairs(3)) != 1 {
		t.Errorf("there are %d keys, and the list is %+v", len(rest.pairs(3)), items)
	}
}

func TestKeyInDoubtStillExpiresWithItsLease(t *testing.T) {
	const granted, renewed, end = 1000, 4000, 9000
	r := newMendRows()
	r.do(kv.Grant{ID: 1, TTL: 5}, granted)
	r.do(kv.Put{Key: []byte("k"), Lease: 1}, granted)
	rest, m := r.without(nil, granted, func(key []byte) bool { return key[0] == 3 }) // only history
	for now := int64(granted); now <= end; now += 100 {
		if now == renewed {
			m.Doubt(rest, mendCall(kv.Put{Key: []byte("k"), Value: []byte("new"), Lease: 1}, now))
			m.Doubt(rest, mendCall(kv.KeepAlive{ID: 1}, now))
		}
		if (kv.Machine{}).Expire(rest, now); (len(rest.pairs(now)) == 1) != (now < end) {
			t.Fatalf("at %d there are %d keys", now, len(rest.pairs(now)))
		}
	}
}

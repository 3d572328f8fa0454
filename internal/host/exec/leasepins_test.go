package exec

import (
	"testing"

	"github.com/tagma-db/tagma/kv"
)

// withLeasedKeys gives the keys a, b and c of the keyspace left to lease 1, of 2 s.
func withLeasedKeys(t *testing.T) *table {
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, left, kv.Grant{ID: 1, TTL: 2})
	for _, key := range []string{"a", "b", "c"} {
		x.expect(kv.CodeOK, left, kv.Put{Key: []byte(key), Value: []byte("old"), Lease: 1})
	}
	return x
}

func reads(key string) kv.Txn { return kv.Txn{Then: []kv.Op{get(key)}} }

// idleFor lets time pass, and orders the slots that the group asks for.
func (x *table) idleFor(millis int64) (slots int) {
	x.t.Helper()
	end := x.wall + millis
	for due := x.Due(); due != 0 && due <= end; due = x.Due() {
		if slots++; slots > 100 {
			x.t.Fatal("I10: the group does not come to rest")
		}
		x.wall = max(x.wall, due)
		x.batch()
	}
	x.wall = end
	return slots
}

func (x *table) requireConflict(part kv.Txn) {
	x.t.Helper()
	_, parts := x.transaction(left, right, part, kv.Txn{})
	x.expect(kv.CodeConflict, left, parts[0])
}

func (x *table) requireWaits(op kv.Op) {
	x.t.Helper()
	if r, answered := x.try(left, op); answered {
		x.t.Fatalf("I21: %T does not wait for the part, and gives %v", op, r.Code)
	}
}

func TestPinnedLeaseExpiresAfterItsLastPart(t *testing.T) {
	for _, commits := range []bool{true, false} {
		x := withLeasedKeys(t)
		x.expect(kv.CodeOK, left, kv.Grant{ID: 2, TTL: 3})
		x.expect(kv.CodeOK, left, kv.Put{Key: []byte("other"), Value: []byte("v"), Lease: 2})
		detach := x.lock(left, puts("b", "new"))
		m, parts := x.transaction(left, right, kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("a"), Value: []byte("new"), IgnoreLease: true}, get("a")}}, kv.Txn{})
		if got := x.expect(kv.CodeOK, left, parts[0]).Reply.(kv.PrepareReply).Then[1].(kv.RangeReply).KVs[0]; got.Lease != 1 {
			t.Errorf("the part reads its own write as %+v", got)
		}
		x.idleFor(3000)
		x.requireValue(left, "other", "")
		if slots := x.idleFor(6000); slots > 0 {
			t.Errorf("I10: the group orders %d slots while the expiry waits", slots)
		}
		x.expect(kv.CodeLeaseNotFound, left, kv.KeepAlive{ID: 1})
		detach()
		x.idleFor(0)
		x.requireValue(left, "c", "old")
		if commits {
			x.expect(kv.CodeOK, right, parts[1])
		} else {
			x.expect(kv.CodeOK, left, kv.Cancel{Manifest: m.Encode()})
		}
		if x.idleFor(0) == 0 {
			t.Error("the decision does not wake the group for the expiry")
		}
		for key, want := range map[string]string{"a": "", "b": "new", "c": ""} {
			x.requireValue(left, key, want)
		}
	}
}

func TestPinnedLeaseThatIsDueHoldsOthersOffUntilTheyEndItsPart(t *testing.T) {
	for _, wait := range []func(*table){
		func(x *table) { x.requireConflict(reads("c")) },
		func(x *table) { x.requireWaits(kv.Grant{ID: 1, TTL: 60}) },
	} {
		x := withLeasedKeys(t)
		x.lock(left, puts("b", "new"))
		x.idleFor(9000)
		wait(x)
		x.idleFor(0)
		x.requireValue(left, "b", "")
	}
}

func TestPinnedLeaseDoesNotLookLikeAnOutage(t *testing.T) {
	x := withLeasedKeys(t)
	x.expect(kv.CodeOK, left, kv.Grant{ID: 2, TTL: 60})
	commit := x.lock(left, reads("a"))
	x.idleFor(9000)
	commit()
	if got := x.expect(kv.CodeOK, left, kv.TimeToLive{ID: 2}).Reply.(kv.LeaseReply).Left; got > 51_000 {
		t.Errorf("a lease of 60 s has %d ms left after 9 s", got)
	}
}

func TestPinnedLeaseMakesOperationsOnItsKeysWait(t *testing.T) {
	for _, op := range []kv.Op{kv.Revoke{ID: 1}, kv.TableLease{Op: kv.Revoke{ID: 1}}, kv.TimeToLive{ID: 1, Keys: true}, kv.LeaseKeys{ID: 1}} {
		x := withLeasedKeys(t)
		commit := x.lock(left, puts("a", "new"))
		x.requireWaits(op)
		x.expect(kv.CodeOK, left, kv.KeepAlive{ID: 1})
		x.expect(kv.CodeLeaseExists, left, kv.Grant{ID: 1})
		x.lock(left, puts("unleased", ""))()
		commit()
		x.requireConflict(reads("b")) // or parts could starve the operation
		x.expect(kv.CodeOK, left, op)
		x.lock(left, reads("b"))()
		x.requireValue(left, "a", "new")
	}
}

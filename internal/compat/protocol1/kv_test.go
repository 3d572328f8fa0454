package protocol1

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/kv"
)

var everything = kv.Interval{Key: []byte{0}, End: []byte{0}}

func put(key, value string) kv.Put { return kv.Put{Key: []byte(key), Value: []byte(value)} }
func one(key string) kv.Interval   { return kv.Interval{Key: []byte(key)} }
func get(key string) kv.Range      { return kv.Range{Interval: one(key)} }

func TestGoldenKeys(t *testing.T) {
	g := newGroup(t, 1, 1)
	g.do("put", put("a", "3"), put("b", "2"), put("c", "1"), put("a", "4"), put("\x00\xff", ""),
		kv.Put{Key: []byte("b"), Value: []byte("5"), PrevKV: true}, kv.Put{Key: []byte("c"), IgnoreValue: true})
	g.do("range", get("a"), get("missing"), kv.Range{Interval: everything, Revision: 3}, kv.Range{Interval: everything, Limit: 2},
		kv.Range{Interval: everything, KeysOnly: true}, kv.Range{Interval: everything, CountOnly: true}, kv.Range{Interval: everything, Part: true},
		kv.Range{Interval: everything, MinMod: 6, MaxMod: 7}, kv.Range{Interval: everything, MinCreate: 3, MaxCreate: 4},
		kv.Range{Interval: everything, Revision: -1, Limit: -1}, kv.Range{Interval: kv.Interval{Key: []byte("z"), End: []byte("a")}})
	for target := kv.TargetKey; target <= kv.TargetLease; target++ {
		g.do("sort", kv.Range{Interval: everything, SortBy: target}, kv.Range{Interval: everything, SortBy: target, Descending: true, Limit: 3})
		for relation := kv.Equal; relation <= kv.NotEqual; relation++ {
			c := kv.Compare{Interval: one("a"), Target: target, Relation: relation, Number: 2}
			if target == kv.TargetValue {
				c.Number, c.Value = 0, []byte("4")
			}
			g.do("compare", kv.Txn{Compares: []kv.Compare{c}, Then: []kv.Op{put("then", "x"), get("then")}, Else: []kv.Op{get("a")}})
		}
	}
	g.do("nested txn", kv.Txn{}, kv.Txn{Then: []kv.Op{put("d", "1"), kv.Txn{Then: []kv.Op{kv.DeleteRange{Interval: one("c"), PrevKV: true}}}}})
	g.do("delete", kv.DeleteRange{Interval: one("missing")}, kv.DeleteRange{Interval: kv.Prefix([]byte("b")), PrevKV: true})
	g.do("changes", kv.Changes{From: kv.Position{Revision: 2}, To: 18, PrevKV: true}, kv.Changes{From: kv.Position{Revision: 2}, To: 999})
	g.do("compact", kv.Compact{Revision: 7}, kv.Compact{Revision: 7}, kv.Compact{Revision: 999}, kv.Compact{}, kv.Compact{Revision: -1})
	g.do("after compaction", kv.Range{Interval: everything, Revision: 6}, kv.Range{Interval: everything, Revision: 7},
		kv.Changes{From: kv.Position{Revision: 2}, To: 9}, put("b", "again"))
	g.keyspace = "imported"
	g.newSession(0)
	replay := kv.Replay{Revision: 50, Events: []kv.Event{
		{KV: kv.KV{Key: []byte("a"), Value: []byte("old"), Create: 10, Mod: 20, Version: 3}},
		{Deleted: true, KV: kv.KV{Key: []byte("a"), Mod: 30}},
	}}
	g.do("replay", replay, replay, kv.Range{Interval: everything, Revision: 25}, put("a", "new"))
}

func TestGoldenRefusals(t *testing.T) {
	g := newGroup(t, 1, 1)
	valid := put("a", "1").Encode()
	for _, op := range [][]byte{{}, {0}, {0xff}, valid[:len(valid)-1], append(bytes.Clone(valid), 0)} {
		g.send("malformed", op)
	}
	var kinds [][]byte
	for kind := range 256 {
		kinds = append(kinds, []byte{byte(kind)}, append([]byte{byte(kind)}, valid[1:]...), kv.Access{Do: kv.Verb(kind)}.Encode())
	}
	g.send("every kind and verb", kinds...)
	g.do("key size", put("", "x"), get(""), put(strings.Repeat("k", kv.MaxKey), ""), put(strings.Repeat("k", kv.MaxKey+1), ""))
	g.do("operation size", put("a", strings.Repeat("v", kv.MaxOp-100)))
	g.do("txn size", kv.Txn{Then: slices.Repeat([]kv.Op{get("a")}, 128)}, kv.Txn{Then: slices.Repeat([]kv.Op{get("a")}, 129)})
	g.do("duplicate key", kv.Txn{Then: []kv.Op{put("a", "1"), put("a", "2")}}, kv.Txn{Then: []kv.Op{put("a", "1"), kv.DeleteRange{Interval: everything}}})
	g.do("future revision", kv.Range{Interval: everything, Revision: 999})
	g.do("missing key", kv.Put{Key: []byte("missing"), IgnoreValue: true}, kv.Put{Key: []byte("missing"), IgnoreLease: true})
	large := strings.Repeat("v", 800<<10)
	g.do("answer size", put("x", large), put("y", large), put("z", large), kv.Range{Interval: everything}, kv.DeleteRange{Interval: everything, PrevKV: true})
	g.send("operation left out", get("x").Encode(), valid)
}

func TestGoldenSweep(t *testing.T) {
	g := newGroup(t, 1, 1)
	for round := range 6 {
		var ops [][]byte
		for i := range 1000 {
			ops = append(ops, put(fmt.Sprint("key", i), fmt.Sprint(round)).Encode())
		}
		g.send("1000 puts", ops...)
	}
	g.do("delete", kv.DeleteRange{Interval: kv.Prefix([]byte("key1"))})
	g.do("compact", kv.Compact{Revision: 6002}, put("a", "1"), put("a", "2"), kv.Range{Interval: everything})
	g.wait(5000)
}

func TestGoldenLeases(t *testing.T) {
	g := newGroup(t, 1, 1)
	leased := func(key string, id int64) kv.Put { return kv.Put{Key: []byte(key), Lease: id} }
	g.do("grant", kv.Grant{ID: 1, TTL: 1}, kv.Grant{ID: 2, TTL: 5}, kv.Grant{ID: 3, TTL: kv.MaxTTL}, kv.Grant{ID: -4, TTL: -1})
	g.do("refused", kv.Grant{ID: 1, TTL: 9}, kv.Grant{TTL: 9}, kv.Grant{ID: 9, TTL: kv.MaxTTL + 1},
		leased("a", 9), kv.Revoke{ID: 9}, kv.KeepAlive{ID: 9}, kv.TimeToLive{ID: 9})
	g.do("attach", leased("a", 1), leased("b", 1), leased("c", 2), leased("d", 2), leased("d", 3), kv.Put{Key: []byte("c"), IgnoreLease: true})
	g.wait(1999)
	g.do("before expiry", kv.TimeToLive{ID: 1, Keys: true}, kv.KeepAlive{ID: 2}, kv.Leases{After: -9}, kv.Leases{After: 1})
	g.wait(1)
	g.do("after expiry", kv.Range{Interval: everything}, kv.KeepAlive{ID: 1}, kv.Leases{After: -9})
	g.do("revoke", kv.Revoke{ID: 3}, get("d"))
	g.keyspace = "other"
	g.newSession(0)
	g.do("second keyspace", kv.Grant{ID: 2, TTL: 4}, leased("c", 2))
	g.wait(60_000)
	g.do("both expired", kv.Changes{From: kv.Position{Revision: 2}, To: 3, PrevKV: true})
}

func TestGoldenAccess(t *testing.T) {
	g := newGroup(t, 1, 1)
	access := func(do kv.Verb, user, role string) kv.Access { return kv.Access{Do: do, User: user, Role: role} }
	secret := kv.Secret{Key: stranger.Public(), Salt: [16]byte{7}}
	login := func(user string) kv.Access {
		op := access(kv.Login, user, "")
		copy(op.Signature[:], stranger.Sign(kv.LoginStatement([]byte(g.keyspace), caller.Public(), user)))
		return op
	}
	as := func(user string, ops ...kv.Op) {
		for _, op := range ops {
			g.do("as "+user, kv.As{User: user, Op: op})
		}
	}
	enable, orders := kv.Access{Do: kv.AccessEnable}, kv.Permission{Interval: kv.Prefix([]byte("orders/")), Read: true}
	revoke := kv.Access{Do: kv.RoleRevoke, Role: "clerk", Permission: kv.Permission{Interval: orders.Interval}}
	g.do("users", enable, kv.Access{Do: kv.UserAdd, User: "root", Secret: secret}, enable, login("root"),
		kv.Access{Do: kv.UserAdd, User: "ann", Secret: secret}, access(kv.UserAdd, "ann", ""), access(kv.UserAdd, "keyless", ""),
		access(kv.UserAdd, "", ""), access(kv.UserAdd, "a b\n\xff", ""), access(kv.UserAdd, strings.Repeat("n", kv.MaxName+1), ""))
	g.do("roles", access(kv.RoleAdd, "", "root"), access(kv.RoleAdd, "", "clerk"), access(kv.RoleAdd, "", "clerk"), access(kv.RoleAdd, "", ""),
		access(kv.UserGrant, "root", "root"), access(kv.UserGrant, "ann", "clerk"), access(kv.UserGrant, "nobody", "clerk"),
		access(kv.UserGrant, "ann", "nothing"), access(kv.UserRevoke, "ann", "root"), revoke, kv.Access{Do: kv.RoleGrant, Role: "clerk", Permission: orders})
	g.do("enable", enable, get("a"), kv.As{User: "ann", Op: get("a")}, access(kv.LoginSalt, "ann", ""), access(kv.LoginSalt, "nobody", ""))
	g.do("login", access(kv.Login, "ann", ""), login("keyless"), login("nobody"), login("ann"), login("root"),
		kv.As{User: "ann", Salt: [16]byte{8}, Op: get("orders/1")})
	as("root", kv.Grant{ID: 1, TTL: 60}, put("orders/1", "x"), kv.Put{Key: []byte("secret"), Lease: 1})
	queries := []kv.Op{kv.Access{Do: kv.AccessStatus}, kv.Access{Do: kv.AccessCheck, Permission: orders}, access(kv.UserGet, "ann", ""),
		kv.Access{Do: kv.UserList}, access(kv.RoleGet, "", "clerk"), kv.Access{Do: kv.RoleList}, get("orders/1"), get("secret"), put("orders/2", "y"),
		kv.Txn{Else: []kv.Op{get("secret")}}, kv.Changes{From: kv.Position{Revision: 2}, To: 3}, kv.Leases{},
		kv.TimeToLive{ID: 1, Keys: true}, kv.KeepAlive{ID: 1}, kv.Revoke{ID: 1}, kv.Compact{Revision: 2}}
	as("ann", queries...)
	as("root", queries...)
	as("root", access(kv.UserDelete, "root", ""), access(kv.UserRevoke, "root", "root"), access(kv.RoleDelete, "", "root"), access(kv.UserKey, "root", ""),
		revoke, access(kv.UserRevoke, "ann", "clerk"), access(kv.RoleDelete, "", "clerk"))
	g.do("logout", access(kv.Logout, "ann", ""), kv.As{User: "ann", Op: get("a")}, login("ann"))
	as("root", kv.Access{Do: kv.UserKey, User: "ann", Secret: kv.Secret{Key: operator.Public()}}, access(kv.UserDelete, "ann", ""), kv.Access{Do: kv.AccessDisable})
	g.do("disabled", get("orders/1"))
}

package workload

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/kv"
)

// Everything is the interval of all keys.
var Everything = kv.Interval{Key: []byte{0}, End: []byte{0}}

// Put and Get abbreviate operations on one key.
func Put(key, value string) kv.Put { return kv.Put{Key: []byte(key), Value: []byte(value)} }
func one(key string) kv.Interval   { return kv.Interval{Key: []byte(key)} }
func Get(key string) kv.Range      { return kv.Range{Interval: one(key)} }

func keys(t *Transcript) {
	g := t.Start(1, 1)
	g.Do("put", Put("a", "3"), Put("b", "2"), Put("c", "1"), Put("a", "4"), Put("\x00\xff", ""),
		kv.Put{Key: []byte("b"), Value: []byte("5"), PrevKV: true}, kv.Put{Key: []byte("c"), IgnoreValue: true})
	g.Do("range", Get("a"), Get("missing"), kv.Range{Interval: Everything, Revision: 3}, kv.Range{Interval: Everything, Limit: 2},
		kv.Range{Interval: Everything, KeysOnly: true}, kv.Range{Interval: Everything, CountOnly: true}, kv.Range{Interval: Everything, Part: true},
		kv.Range{Interval: Everything, MinMod: 6, MaxMod: 7}, kv.Range{Interval: Everything, MinCreate: 3, MaxCreate: 4},
		kv.Range{Interval: Everything, Revision: -1, Limit: -1}, kv.Range{Interval: kv.Interval{Key: []byte("z"), End: []byte("a")}})
	for target := kv.TargetKey; target <= kv.TargetLease; target++ {
		g.Do("sort", kv.Range{Interval: Everything, SortBy: target}, kv.Range{Interval: Everything, SortBy: target, Descending: true, Limit: 3})
		for relation := kv.Equal; relation <= kv.NotEqual; relation++ {
			c := kv.Compare{Interval: one("a"), Target: target, Relation: relation, Number: 2}
			if target == kv.TargetValue {
				c.Number, c.Value = 0, []byte("4")
			}
			g.Do("compare", kv.Txn{Compares: []kv.Compare{c}, Then: []kv.Op{Put("then", "x"), Get("then")}, Else: []kv.Op{Get("a")}})
		}
	}
	g.Do("nested txn", kv.Txn{}, kv.Txn{Then: []kv.Op{Put("d", "1"), kv.Txn{Then: []kv.Op{kv.DeleteRange{Interval: one("c"), PrevKV: true}}}}})
	g.Do("delete", kv.DeleteRange{Interval: one("missing")}, kv.DeleteRange{Interval: kv.Prefix([]byte("b")), PrevKV: true})
	g.Do("changes", kv.Changes{From: kv.Position{Revision: 2}, To: 18, PrevKV: true}, kv.Changes{From: kv.Position{Revision: 2}, To: 999})
	g.Do("compact", kv.Compact{Revision: 7}, kv.Compact{Revision: 7}, kv.Compact{Revision: 999}, kv.Compact{}, kv.Compact{Revision: -1})
	g.Do("after compaction", kv.Range{Interval: Everything, Revision: 6}, kv.Range{Interval: Everything, Revision: 7},
		kv.Changes{From: kv.Position{Revision: 2}, To: 9}, Put("b", "again"))
	g.Keyspace = "imported"
	g.NewSession(0)
	replay := kv.Replay{Revision: 50, Events: []kv.Event{
		{KV: kv.KV{Key: []byte("a"), Value: []byte("old"), Create: 10, Mod: 20, Version: 3}},
		{Deleted: true, KV: kv.KV{Key: []byte("a"), Mod: 30}},
	}}
	g.Do("replay", replay, replay, kv.Range{Interval: Everything, Revision: 25}, Put("a", "new"))
}

func refusals(t *Transcript) {
	g := t.Start(1, 1)
	valid := Put("a", "1").Encode()
	for _, op := range [][]byte{{}, {0}, {0xff}, valid[:len(valid)-1], append(bytes.Clone(valid), 0)} {
		g.Send("malformed", op)
	}
	var kinds [][]byte
	for kind := range 256 {
		kinds = append(kinds, []byte{byte(kind)}, append([]byte{byte(kind)}, valid[1:]...), kv.Access{Do: kv.Verb(kind)}.Encode())
	}
	g.Send("every kind and verb", kinds...)
	g.Do("key size", Put("", "x"), Get(""), Put(strings.Repeat("k", kv.MaxKey), ""), Put(strings.Repeat("k", kv.MaxKey+1), ""))
	g.Do("operation size", Put("a", strings.Repeat("v", kv.MaxOp-100)))
	g.Do("txn size", kv.Txn{Then: slices.Repeat([]kv.Op{Get("a")}, 128)}, kv.Txn{Then: slices.Repeat([]kv.Op{Get("a")}, 129)})
	g.Do("duplicate key", kv.Txn{Then: []kv.Op{Put("a", "1"), Put("a", "2")}}, kv.Txn{Then: []kv.Op{Put("a", "1"), kv.DeleteRange{Interval: Everything}}})
	g.Do("future revision", kv.Range{Interval: Everything, Revision: 999})
	g.Do("missing key", kv.Put{Key: []byte("missing"), IgnoreValue: true}, kv.Put{Key: []byte("missing"), IgnoreLease: true})
	large := strings.Repeat("v", 800<<10)
	g.Do("answer size", Put("x", large), Put("y", large), Put("z", large), kv.Range{Interval: Everything}, kv.DeleteRange{Interval: Everything, PrevKV: true})
	g.Send("operation left out", Get("x").Encode(), valid)
}

func sweep(t *Transcript) {
	g := t.Start(1, 1)
	for round := range 6 {
		var ops [][]byte
		for i := range 1000 {
			ops = append(ops, Put(fmt.Sprint("key", i), fmt.Sprint(round)).Encode())
		}
		g.Send("1000 puts", ops...)
	}
	g.Do("delete", kv.DeleteRange{Interval: kv.Prefix([]byte("key1"))})
	g.Do("compact", kv.Compact{Revision: 6002}, Put("a", "1"), Put("a", "2"), kv.Range{Interval: Everything})
	g.Wait(5000)
}

func leases(t *Transcript) {
	g := t.Start(1, 1)
	leased := func(key string, id int64) kv.Put { return kv.Put{Key: []byte(key), Lease: id} }
	g.Do("grant", kv.Grant{ID: 1, TTL: 1}, kv.Grant{ID: 2, TTL: 5}, kv.Grant{ID: 3, TTL: kv.MaxTTL}, kv.Grant{ID: -4, TTL: -1})
	g.Do("refused", kv.Grant{ID: 1, TTL: 9}, kv.Grant{TTL: 9}, kv.Grant{ID: 9, TTL: kv.MaxTTL + 1},
		leased("a", 9), kv.Revoke{ID: 9}, kv.KeepAlive{ID: 9}, kv.TimeToLive{ID: 9})
	g.Do("attach", leased("a", 1), leased("b", 1), leased("c", 2), leased("d", 2), leased("d", 3), kv.Put{Key: []byte("c"), IgnoreLease: true})
	g.Wait(1999)
	g.Do("before expiry", kv.TimeToLive{ID: 1, Keys: true}, kv.KeepAlive{ID: 2}, kv.Leases{After: -9}, kv.Leases{After: 1})
	g.Wait(1)
	g.Do("after expiry", kv.Range{Interval: Everything}, kv.KeepAlive{ID: 1}, kv.Leases{After: -9})
	g.Do("revoke", kv.Revoke{ID: 3}, Get("d"))
	g.Keyspace = "other"
	g.NewSession(0)
	g.Do("second keyspace", kv.Grant{ID: 2, TTL: 4}, leased("c", 2))
	g.Wait(60_000)
	g.Do("both expired", kv.Changes{From: kv.Position{Revision: 2}, To: 3, PrevKV: true})
}

func accessRules(t *Transcript) {
	g := t.Start(1, 1)
	access := func(do kv.Verb, user, role string) kv.Access { return kv.Access{Do: do, User: user, Role: role} }
	secret := kv.Secret{Key: Stranger.Public(), Salt: [16]byte{7}}
	login := func(user string) kv.Access {
		op := access(kv.Login, user, "")
		copy(op.Signature[:], Stranger.Sign(kv.LoginStatement([]byte(g.Keyspace), Caller.Public(), user)))
		return op
	}
	as := func(user string, ops ...kv.Op) {
		for _, op := range ops {
			g.Do("as "+user, kv.As{User: user, Op: op})
		}
	}
	enable, orders := kv.Access{Do: kv.AccessEnable}, kv.Permission{Interval: kv.Prefix([]byte("orders/")), Read: true}
	revoke := kv.Access{Do: kv.RoleRevoke, Role: "clerk", Permission: kv.Permission{Interval: orders.Interval}}
	g.Do("users", enable, kv.Access{Do: kv.UserAdd, User: "root", Secret: secret}, enable, login("root"),
		kv.Access{Do: kv.UserAdd, User: "ann", Secret: secret}, access(kv.UserAdd, "ann", ""), access(kv.UserAdd, "keyless", ""),
		access(kv.UserAdd, "", ""), access(kv.UserAdd, "a b\n\xff", ""), access(kv.UserAdd, strings.Repeat("n", kv.MaxName+1), ""))
	g.Do("roles", access(kv.RoleAdd, "", "root"), access(kv.RoleAdd, "", "clerk"), access(kv.RoleAdd, "", "clerk"), access(kv.RoleAdd, "", ""),
		access(kv.UserGrant, "root", "root"), access(kv.UserGrant, "ann", "clerk"), access(kv.UserGrant, "nobody", "clerk"),
		access(kv.UserGrant, "ann", "nothing"), access(kv.UserRevoke, "ann", "root"), revoke, kv.Access{Do: kv.RoleGrant, Role: "clerk", Permission: orders})
	g.Do("enable", enable, Get("a"), kv.As{User: "ann", Op: Get("a")}, access(kv.LoginSalt, "ann", ""), access(kv.LoginSalt, "nobody", ""))
	g.Do("login", access(kv.Login, "ann", ""), login("keyless"), login("nobody"), login("ann"), login("root"),
		kv.As{User: "ann", Salt: [16]byte{8}, Op: Get("orders/1")})
	as("root", kv.Grant{ID: 1, TTL: 60}, Put("orders/1", "x"), kv.Put{Key: []byte("secret"), Lease: 1})
	queries := []kv.Op{kv.Access{Do: kv.AccessStatus}, kv.Access{Do: kv.AccessCheck, Permission: orders}, access(kv.UserGet, "ann", ""),
		kv.Access{Do: kv.UserList}, access(kv.RoleGet, "", "clerk"), kv.Access{Do: kv.RoleList}, Get("orders/1"), Get("secret"), Put("orders/2", "y"),
		kv.Txn{Else: []kv.Op{Get("secret")}}, kv.Changes{From: kv.Position{Revision: 2}, To: 3}, kv.Leases{},
		kv.TimeToLive{ID: 1, Keys: true}, kv.KeepAlive{ID: 1}, kv.Revoke{ID: 1}, kv.Compact{Revision: 2}}
	as("ann", queries...)
	as("root", queries...)
	as("root", access(kv.UserDelete, "root", ""), access(kv.UserRevoke, "root", "root"), access(kv.RoleDelete, "", "root"), access(kv.UserKey, "root", ""),
		revoke, access(kv.UserRevoke, "ann", "clerk"), access(kv.RoleDelete, "", "clerk"))
	g.Do("logout", access(kv.Logout, "ann", ""), kv.As{User: "ann", Op: Get("a")}, login("ann"))
	as("root", kv.Access{Do: kv.UserKey, User: "ann", Secret: kv.Secret{Key: Operator.Public()}}, access(kv.UserDelete, "ann", ""), kv.Access{Do: kv.AccessDisable})
	g.Do("disabled", Get("orders/1"))
}

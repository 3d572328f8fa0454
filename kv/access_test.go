package kv_test

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// guarded is a store with access rules, and a client that uses it.
type guarded struct {
	*testing.T
	rows   *memRows
	client auth.PublicKey
	now    int64

	protocol int
	delegate bool
	logins   machine.LoginPolicy
	cluster  [32]byte
	seq      uint64

	secrets map[string][16]byte // by user and client key; see as
}

// as wraps an operation. If logins have secrets, it logs the user in when it is first asked to.
func (g *guarded) as(user string, op kv.Op) kv.As {
	name := user + string(g.client[:])
	if _, known := g.secrets[name]; !known && !g.delegate && protocol.Has(g.protocol, protocol.BoundLogins) {
		if g.secrets == nil {
			g.secrets = map[string][16]byte{}
		}
		g.secrets[name] = secretNumber(1<<20 + len(g.secrets))
		g.logInWith(user, kv.SingleUseLogin{Hash: kv.HashLogin(g.secrets[name])}) // a refusal shows in the operation
	}
	if g.delegate {
		return kv.As{User: user, Op: op}
	}
	return kv.As{User: user, Salt: g.secrets[name], Op: op}
}

// do has an operation done, for a user unless the name is empty.
func (g *guarded) do(user string, op kv.Op) kv.Result {
	g.Helper()
	if user != "" {
		op = g.as(user, op)
	}
	writes := g.rows.writes
	raw := kv.Machine{}.Execute(g.rows, machine.Call{Keyspace: []byte("k"), Principal: g.client, Time: g.now, Protocol: g.protocol, Delegate: g.delegate, Logins: g.logins,
		Cluster: g.cluster, Seq: g.seq, Op: op.Encode()})
	result, err := kv.DecodeResult(raw)
	if err != nil {
		g.Fatalf("the result of %+v does not decode", op)
	}
	if result.Code != kv.CodeOK && g.rows.writes != writes {
		g.Fatalf("%+v fails with %v and writes", op, result.Code)
	}
	return result
}

func (g *guarded) must(user string, ops ...kv.Op) {
	g.Helper()
	for _, op := range ops {
		if r := g.do(user, op); r.Code != kv.CodeOK {
			g.Fatalf("%q: %+v: %v", user, op, r.Code)
		}
	}
}

// keyOf is a user's key in these tests.
func keyOf(user string) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(append(make([]byte, 32-len(user)), user...))
}

func (g *guarded) login(user string, client auth.PublicKey, with ed25519.PrivateKey) kv.Code {
	op := kv.Access{Do: kv.Login, User: user}
	copy(op.Signature[:], ed25519.Sign(with, kv.LoginStatement([]byte("k"), client, user)))
	return g.do("", op).Code
}

func interval(from, to string) kv.Interval {
	if to == "" {
		return kv.Interval{Key: []byte(from)}
	}
	return kv.Interval{Key: []byte(from), End: []byte(to)}
}

// newGuarded has users root; reader of a to c; writer of b and c and reader of b; and
// nobody, without a role.
func newGuarded(t *testing.T) *guarded {
	g := &guarded{T: t, rows: &memRows{}, client: auth.PublicKey{1}, now: 1000}
	add := func(user string) kv.Op {
		return kv.Access{Do: kv.UserAdd, User: user, Secret: kv.Secret{Key: auth.NewSigner(keyOf(user)).Public(), Salt: [16]byte{5}}}
	}
	permit := func(role string, i kv.Interval, read, write bool) kv.Op {
		return kv.Access{Do: kv.RoleGrant, Role: role, Permission: kv.Permission{Interval: i, Read: read, Write: write}}
	}
	g.must("", add("root"), add("reader"), add("writer"), add("nobody"),
		kv.Access{Do: kv.RoleAdd, Role: "r"}, permit("r", interval("a", "b"), true, false), permit("r", interval("b", "c"), true, false),
		kv.Access{Do: kv.RoleAdd, Role: "w"}, permit("w", interval("b", "c"), false, true), permit("w", interval("b", ""), true, true),
		kv.Access{Do: kv.UserGrant, User: "root", Role: kv.Root}, kv.Access{Do: kv.UserGrant, User: "reader", Role: "r"},
		kv.Access{Do: kv.UserGrant, User: "writer", Role: "w"},
		kv.Grant{ID: 7, TTL: 60}, kv.Put{Key: []byte("a"), Lease: 7}, kv.Put{Key: []byte("b")}, kv.Put{Key: []byte("d")},
		kv.Grant{ID: 8, TTL: 60}, kv.Access{Do: kv.AccessEnable})
	for _, user := range []string{"root", "reader", "writer", "nobody"} {
		if code := g.login(user, g.client, keyOf(user)); code != kv.CodeOK {
			t.Fatalf("%s cannot log in: %v", user, code)
		}
	}
	return g
}

// TestAuthority asks for everything as everybody.
func TestAuthority(t *testing.T) {
	put := func(key string, lease int64, prev bool) kv.Op {
		return kv.Put{Key: []byte(key), Lease: lease, PrevKV: prev}
	}
	read := func(from, to string) kv.Op { return kv.Range{Interval: interval(from, to)} }
	del := func(from, to string, prev bool) kv.Op {
		return kv.DeleteRange{Interval: interval(from, to), PrevKV: prev}
	}
	within := func(op kv.Op) kv.Op { return kv.Txn{Else: []kv.Op{kv.Txn{Else: []kv.Op{op}}}} }
	check := func(role string, p kv.Permission) kv.Op {
		return kv.Access{Do: kv.AccessCheck, Role: role, Permission: p}
	}
	everybody := []string{"reader", "writer", "nobody"}
	for _, c := range []struct {
		op  kv.Op
		may []string // beside root
	}{
		{read("a", ""), []string{"reader"}},
		{read("a", "c"), []string{"reader"}},
		{read("a", "d"), nil},
		{read("b", ""), []string{"reader", "writer"}},
		{read("b", "c"), []string{"reader"}},
		{read("a", "\x00"), nil},
		{put("b", 0, false), []string{"writer"}},
		{put("b", 0, true), []string{"writer"}},
		{put("bb", 0, false), []string{"writer"}},
		{put("bb", 0, true), nil},
		{put("a", 0, false), nil},
		{put("b", 7, false), nil}, // the lease has a key that the writer could not delete
		{put("b", 8, false), []string{"writer"}},
		{del("b", "c", false), []string{"writer"}},
		{del("b", "c", true), nil},
		{del("b", "", true), []string{"writer"}},
		{within(put("b", 0, false)), []string{"writer"}},
		{within(put("c", 0, false)), nil},
		{within(read("a", "c")), []string{"reader"}},
		{kv.Txn{Compares: []kv.Compare{{Interval: interval("a", ""), Target: kv.TargetMod}}}, []string{"reader"}},
		{kv.Compact{Revision: 2}, nil},
		{kv.Grant{ID: 99, TTL: 60}, everybody},
		{kv.KeepAlive{ID: 7}, nil},
		{kv.KeepAlive{ID: 8}, everybody},
		{kv.TimeToLive{ID: 7}, everybody},
		{kv.TimeToLive{ID: 7, Keys: true}, []string{"reader"}},
		{kv.Revoke{ID: 7}, nil},
		{kv.Revoke{ID: 8}, everybody},
		{kv.Leases{}, []string{"reader"}},
		{kv.Changes{To: 2}, everybody},
		{check("", kv.Permission{}), everybody},
		{check("r", kv.Permission{}), []string{"reader"}},
		{check(kv.Root, kv.Permission{}), nil},
		{check("", kv.Permission{Interval: interval("b", "c"), Write: true}), []string{"writer"}},
		{kv.Access{Do: kv.UserGet, User: "reader"}, []string{"reader"}},
		{kv.Access{Do: kv.RoleGet, Role: "w"}, []string{"writer"}},
		{kv.Access{Do: kv.UserList}, nil},
		{kv.Access{Do: kv.RoleList}, nil},
		{kv.Access{Do: kv.UserAdd, User: "new"}, nil},
		{kv.Access{Do: kv.UserKey, User: "writer"}, nil},
		{kv.Access{Do: kv.UserGrant, User: "writer", Role: "r"}, nil},
		{kv.Access{Do: kv.UserRevoke, User: "writer", Role: "w"}, nil},
		{kv.Access{Do: kv.UserDelete, User: "writer"}, nil},
		{kv.Access{Do: kv.RoleAdd, Role: "new"}, nil},
		{kv.Access{Do: kv.RoleGrant, Role: "r", Permission: kv.Permission{Interval: interval("z", ""), Read: true}}, nil},
		{kv.Access{Do: kv.RoleRevoke, Role: "r", Permission: kv.Permission{Interval: interval("a", "b")}}, nil},
		{kv.Access{Do: kv.RoleDelete, Role: "r"}, nil},
		{kv.Access{Do: kv.AccessDisable}, nil},
	} {
		for _, user := range []string{"", "ghost", "root", "reader", "writer", "nobody"} {
			g := newGuarded(t)
			want := kv.CodeDenied
			switch {
			case user == "":
				want = kv.CodeNoUser
			case user == "ghost":
				want = kv.CodeNotLoggedIn
			case user == "root" || slices.Contains(c.may, user):
				want = kv.CodeOK
			}
			if got := g.do(user, c.op).Code; got != want {
				t.Errorf("%q: %+v: %v, want %v", user, c.op, got, want)
			}
			g = newGuarded(t)
			g.client[0]++
			if got := g.do(user, c.op).Code; user != "" && got != kv.CodeNotLoggedIn {
				t.Errorf("%q at another client: %+v: %v", user, c.op, got)
			}
		}
	}
}

// TestChangesOfOthers reads history: of keys that a user may not read there is none.
func TestChangesOfOthers(t *testing.T) {
	g := newGuarded(t)
	for user, want := range map[string]string{"root": "a b d ", "reader": "a b ", "writer": "b ", "nobody": ""} {
		got := ""
		for _, e := range g.do(user, kv.Changes{To: 4}).Reply.(kv.ChangesReply).Events {
			got += string(e.KV.Key) + " "
		}
		if got != want {
			t.Errorf("%s sees changes of %q, want %q", user, got, want)
		}
	}
}

// TestChangesOfOthersCost: what a user may not read ends an answer as what it may, also after
// something that it may read.
func TestChangesOfOthersCost(t *testing.T) {
	g := newGuarded(t)
	for range 8 {
		g.must("root", kv.Put{Key: []byte("a"), Value: make([]byte, 1<<20)})
	}
	for user, readable := range map[string]int{"nobody": 0, "writer": 1} {
		parts, events := 0, 0
		for at := (kv.Position{}); at.Revision < 13 && parts < 13; parts++ {
			reply := g.do(user, kv.Changes{From: at, To: 12}).Reply.(kv.ChangesReply)
			at, events = reply.Next, events+len(reply.Events)
		}
		if parts < 3 || parts == 13 || events != readable {
			t.Errorf("%s passes 8 MiB in %d parts with %d events, want some and %d", user, parts, events, readable)
		}
	}
}

// TestLogins ends a login in each way that there is.
func TestLogins(t *testing.T) {
	read := kv.Range{Interval: interval("b", "")}
	other := auth.PublicKey{2}
	for _, c := range []struct {
		name string
		by   string
		op   kv.Op
		want kv.Code
	}{
		{"nothing", "root", kv.Access{Do: kv.AccessCheck}, kv.CodeOK},
		{"logout", "", kv.Access{Do: kv.Logout, User: "reader"}, kv.CodeNotLoggedIn},
		{"another password", "root", kv.Access{Do: kv.UserKey, User: "reader", Secret: kv.Secret{Key: auth.NewSigner(keyOf("x")).Public()}}, kv.CodeNotLoggedIn},
		{"no user any more", "root", kv.Access{Do: kv.UserDelete, User: "reader"}, kv.CodeNotLoggedIn},
		{"no role any more", "root", kv.Access{Do: kv.RoleDelete, Role: "r"}, kv.CodeDenied},
		{"no permission any more", "root", kv.Access{Do: kv.RoleRevoke, Role: "r", Permission: kv.Permission{Interval: interval("b", "c")}}, kv.CodeDenied},
		{"no rules any more", "root", kv.Access{Do: kv.AccessDisable}, kv.CodeOK},
	} {
		g := newGuarded(t)
		g.must(c.by, c.op)
		if got := g.do("reader", read).Code; got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}

	g := newGuarded(t)
	for name, code := range map[string]kv.Code{
		"by another key":       g.login("reader", g.client, keyOf("writer")),
		"for another client":   g.login("reader", other, keyOf("reader")),
		"of nobody known":      g.login("ghost", g.client, keyOf("ghost")),
		"salt of nobody known": g.do("", kv.Access{Do: kv.LoginSalt, User: "ghost"}).Code,
	} {
		if code != kv.CodeLoginFailed {
			t.Errorf("a login %s: %v", name, code)
		}
	}
	g.client = auth.NewSigner(keyOf("reader")).Public()
	if got := g.do("reader", read).Code; got != kv.CodeOK {
		t.Errorf("a client that has the user's own key: %v", got)
	}
}

// TestEarlierPassword: a client that acts for those who gave a user's earlier password does
// so no more, even if somebody logs in there with the new one.
func TestEarlierPassword(t *testing.T) {
	next := kv.Secret{Key: auth.NewSigner(keyOf("next")).Public(), Salt: [16]byte{6}}
	for name, ops := range map[string][]kv.Op{
		"another password": {kv.Access{Do: kv.UserKey, User: "reader", Secret: next}},
		"another user of the name": {kv.Access{Do: kv.UserDelete, User: "reader"},
			kv.Access{Do: kv.UserAdd, User: "reader", Secret: next}, kv.Access{Do: kv.UserGrant, User: "reader", Role: "r"}},
	} {
		g := newGuarded(t)
		with := func(salt byte) kv.Code {
			return g.do("", kv.As{User: "reader", Salt: [16]byte{salt}, Op: kv.Range{Interval: interval("b", "")}}).Code
		}
		before := with(5)
		g.must("root", ops...)
		if code := g.login("reader", g.client, keyOf("next")); code != kv.CodeOK {
			t.Fatal(code)
		}
		if before != kv.CodeOK || with(5) != kv.CodeNotLoggedIn || with(6) != kv.CodeOK || with(0) != kv.CodeOK {
			t.Errorf("%s: %v; then %v with the old salt, %v with the new one, %v with none", name, before, with(5), with(6), with(0))
		}
	}
}

// TestRules refuses what would leave the rules without sense, and the keyspace without
// somebody who can change them.
func TestRules(t *testing.T) {
	g := &guarded{T: t, rows: &memRows{}}
	user := func(do kv.Verb, user, role string) kv.Op { return kv.Access{Do: do, User: user, Role: role} }
	role := func(do kv.Verb, role, from, to string) kv.Op {
		return kv.Access{Do: do, Role: role, Permission: kv.Permission{Interval: interval(from, to), Read: true}}
	}
	for i, c := range []struct {
		op   kv.Op
		want kv.Code
	}{
		{user(kv.LoginSalt, "root", ""), kv.CodeAccessDisabled},
		{user(kv.AccessEnable, "", ""), kv.CodeNoRoot},
		{user(kv.UserAdd, "", ""), kv.CodeNoUser},
		{user(kv.UserAdd, "root", ""), kv.CodeOK},
		{user(kv.AccessEnable, "", ""), kv.CodeNoRoot}, // nobody could log in
		{user(kv.UserDelete, "root", ""), kv.CodeOK},
		{kv.Access{Do: kv.UserAdd, User: "root", Secret: kv.Secret{Key: auth.NewSigner(keyOf("root")).Public()}}, kv.CodeOK},
		{user(kv.UserAdd, "root", ""), kv.CodeUserExists},
		{user(kv.UserAdd, string(make([]byte, kv.MaxName+1)), ""), kv.CodeTooManyRules},
		{kv.Access{Do: kv.UserAdd, User: "weak", Secret: kv.Secret{Key: auth.PublicKey{1}}}, kv.CodeMalformed},
		{user(kv.AccessEnable, "", ""), kv.CodeRootWithoutRole},
		{user(kv.UserGrant, "root", "x"), kv.CodeRoleNotFound},
		{user(kv.UserGrant, "x", "x"), kv.CodeUserNotFound},
		{user(kv.UserGrant, "root", "root"), kv.CodeOK},
		{user(kv.UserRevoke, "root", "x"), kv.CodeRoleNotGranted},
		{role(kv.RoleGet, "x", "", ""), kv.CodeRoleNotFound},
		{role(kv.RoleAdd, "", "", ""), kv.CodeNoRole},
		{role(kv.RoleAdd, "x", "", ""), kv.CodeOK},
		{role(kv.RoleAdd, "x", "", ""), kv.CodeRoleExists},
		{role(kv.RoleGrant, "x", "b", "a"), kv.CodeNeedsRoot},
		{role(kv.RoleGrant, "x", "", ""), kv.CodeNeedsRoot},
		{role(kv.RoleRevoke, "x", "a", ""), kv.CodeNotGranted},
		{role(kv.RoleGrant, "x", string(bytes.Repeat([]byte("k"), kv.MaxKey)), string(bytes.Repeat([]byte("l"), kv.MaxKey))), kv.CodeTooManyRules},
		{user(kv.AccessEnable, "", ""), kv.CodeOK},
	} {
		if got := g.do("", c.op).Code; got != c.want {
			t.Errorf("%d: %+v: %v, want %v", i, c.op, got, c.want)
		}
	}
	g = newGuarded(t)
	for _, op := range []kv.Op{user(kv.UserDelete, "root", ""), user(kv.UserKey, "root", ""), user(kv.UserRevoke, "root", "root"), user(kv.RoleDelete, "", "root")} {
		if got := g.do("root", op).Code; got != kv.CodeNeedsRoot {
			t.Errorf("%+v: %v", op, got)
		}
	}
}

// TestPermissions compares what random permissions allow with a plain rule: of an
// interval all keys must be covered, and if one is not, then its first or one at which a
// permission ends.
func TestPermissions(t *testing.T) {
	g := newGuarded(t)
	random := &generator{Rand: rand.New(rand.NewPCG(1, 9)), revision: 1}
	for round := range 300 {
		name := fmt.Sprint(round)
		g.must("root", kv.Access{Do: kv.RoleAdd, Role: name}, kv.Access{Do: kv.UserGrant, User: "nobody", Role: name})
		var granted []kv.Interval
		for range 1 + random.IntN(6) {
			i := random.interval()
			if g.do("root", kv.Access{Do: kv.RoleGrant, Role: name, Permission: kv.Permission{Interval: i, Read: true}}).Code == kv.CodeOK {
				granted = append(granted, i)
			}
		}
		for range 20 {
			i := random.interval()
			if i.Empty() {
				continue
			}
			want := slices.ContainsFunc(granted, func(p kv.Interval) bool { return p.Contains(i.Key) })
			for _, p := range granted {
				end := p.End
				if len(end) == 0 {
					end = append(bytes.Clone(p.Key), 0)
				}
				if i.Contains(end) && !slices.ContainsFunc(granted, func(p kv.Interval) bool { return p.Contains(end) }) {
					want = false
				}
			}
			if got := g.do("nobody", kv.Range{Interval: i}).Code == kv.CodeOK; got != want {
				t.Fatalf("%+v with permissions %+v: %v, want %v", i, granted, got, want)
			}
		}
		g.must("root", kv.Access{Do: kv.RoleDelete, Role: name})
	}
}

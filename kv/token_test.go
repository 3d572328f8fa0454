package kv_test

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

func shareLogin(user, token string) kv.Op {
	return kv.As{User: user, Op: kv.ShareLogin{Key: auth.NewSigner(keyOf(token)).Public()}}
}

func tokenLogin(token string, client auth.PublicKey) kv.Op {
	op := kv.TokenLogin{Key: auth.NewSigner(keyOf(token)).Public()}
	copy(op.Signature[:], ed25519.Sign(keyOf(token), kv.LoginStatement([]byte("k"), client, "")))
	return op
}

func TestSharedLogin(t *testing.T) {
	g := newGuarded(t)
	first, second := g.client, auth.PublicKey{9}
	get := kv.As{User: "reader", Op: kv.Range{Interval: interval("a", "")}}
	g.want(kv.CodeMalformed, shareLogin("reader", "one"))
	g.want(kv.CodeMalformed, tokenLogin("one", first))
	g.protocol = 2
	g.want(kv.CodeOK, shareLogin("reader", "one"))
	g.want(kv.CodeLoginFailed, shareLogin("writer", "one"))

	g.client = second
	g.want(kv.CodeNotLoggedIn, shareLogin("root", "two"))
	g.want(kv.CodeLoginFailed, tokenLogin("two", second))
	g.want(kv.CodeLoginFailed, tokenLogin("one", first)) // a replay of another client's login
	g.want(kv.CodeNotLoggedIn, get)
	g.want(kv.CodeOK, tokenLogin("one", second))
	g.want(kv.CodeOK, get)
	g.now += 5 * 60 * 1000
	g.want(kv.CodeLoginFailed, tokenLogin("one", second))

	g.client = first
	g.must("", shareLogin("reader", "two"), shareLogin("reader", "one")) // the expired row was removed
	g.must("root", kv.Access{Do: kv.UserKey, User: "reader", Secret: kv.Secret{Key: auth.NewSigner(keyOf("new")).Public()}})
	g.client = second
	g.want(kv.CodeNotLoggedIn, get)
	g.want(kv.CodeLoginFailed, tokenLogin("two", second))
}

func TestEndLoginsEndsTokensToo(t *testing.T) {
	g := newGuarded(t)
	g.protocol = protocol.V8
	g.want(kv.CodeOK, shareLogin("reader", "one"))
	kv.Machine{}.EndLogins(g.rows)
	g.want(kv.CodeLoginFailed, tokenLogin("one", g.client))
	g.want(kv.CodeNotLoggedIn, kv.As{User: "reader", Op: kv.Range{Interval: interval("a", "")}})
}

func TestDelegation(t *testing.T) {
	g := newGuarded(t)
	put := func(user string) kv.Op {
		return kv.As{User: user, Salt: kv.DelegatedSalt(), Op: kv.Put{Key: []byte("b")}}
	}
	g.want(kv.CodeNotLoggedIn, put("writer"))
	g.protocol = 2
	g.want(kv.CodeNoUser, put("writer")) // although the user has logged in through this client
	g.client, g.delegate = auth.PublicKey{9}, true
	g.want(kv.CodeOK, put("writer"))
	g.want(kv.CodeDenied, put("reader"))
	g.want(kv.CodeDenied, put("stranger"))
	g.want(kv.CodeNotLoggedIn, kv.As{User: "writer", Salt: [16]byte{6}, Op: kv.Put{Key: []byte("b")}})
	g.want(kv.CodeNotLoggedIn, shareLogin("root", "one")) // the right cannot be passed on
}

func TestPermissionsAreNeverTruncated(t *testing.T) {
	g := newGuarded(t)
	g.protocol = 2
	for i := range 140 {
		role, key := fmt.Sprint("role", i), kv.Interval{Key: bytes.Repeat([]byte{byte(i + 1)}, 8000)}
		g.must("root", kv.Access{Do: kv.RoleAdd, Role: role}, kv.Access{Do: kv.UserGrant, User: "nobody", Role: role},
			kv.Access{Do: kv.RoleGrant, Role: role, Permission: kv.Permission{Interval: key, Read: true}})
		want := kv.CodeOK
		if i >= 130 { // above 1 MiB
			want = kv.CodeTooManyRules
		}
		if got := g.do("nobody", kv.Range{Interval: key}).Code; got != want {
			t.Fatalf("with %d roles: got %q, want %q", i+1, got, want)
		}
	}
}

func FuzzTokenOps(f *testing.F) {
	f.Add(shareLogin("root", "one").Encode())
	f.Add(tokenLogin("one", auth.PublicKey{1}).Encode())
	f.Add(kv.LoginChallenge{}.Encode())
	f.Add(kv.SingleUseLogin{User: "root", Challenge: [16]byte{1}}.Encode())
	f.Add(kv.SingleUseLogin{Token: auth.PublicKey{1}}.Encode())
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _, _ = kv.DecodeOp(b) })
		if op, err := kv.DecodeOp(raw); err == nil && !bytes.Equal(op.Encode(), raw) {
			t.Errorf("%x has a second encoding", raw)
		}
	})
}

package kv_test

import (
	"crypto/ed25519"
	"testing"

	"github.com/tagma-db/tagma/kv"
)

func TestReadRefusesAWrongPassword(t *testing.T) {
	for _, c := range []struct {
		protocol int
		password string // "": no signature
		want     kv.Code
	}{{3, "reader", kv.CodeOK}, {3, "wrong", kv.CodeLoginFailed}, {3, "", kv.CodeOK}, {2, "wrong", kv.CodeOK}} {
		g, op := newGuarded(t), kv.Access{Do: kv.LoginSalt, User: "reader"}
		if g.protocol = c.protocol; c.password != "" {
			copy(op.Signature[:], ed25519.Sign(keyOf(c.password), kv.LoginStatement([]byte("k"), g.client, op.User)))
		}
		writes := g.rows.writes
		if got := g.do("", op).Code; got != c.want || !kv.ReadOnly(op) || g.rows.writes != writes {
			t.Errorf("protocol %d, password %q: %v", c.protocol, c.password, got)
		}
	}
}

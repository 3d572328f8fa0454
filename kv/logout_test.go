package kv_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

func (g *guarded) expectCode(want kv.Code, user string, op kv.Op) {
	g.Helper()
	if got := g.do(user, op).Code; got != want {
		g.Errorf("%q: %+v gets %v, want %v", user, op, got, want)
	}
}

func TestLoginsCanBeListedAndEndedWhileAuthenticationIsDisabled(t *testing.T) {
	g := newGuarded(t)
	list, logout, logoutAll := kv.Access{Do: kv.LoginList}, kv.Access{Do: kv.Logout, User: "reader"}, kv.Access{Do: kv.LogoutAll, User: "writer"}
	loggedIn := func(want ...string) {
		t.Helper()
		if got, _ := g.do(kv.Root, list).Reply.(kv.AccessReply); !slices.Equal(got.Names, want) {
			t.Errorf("%q are logged in, want %q", got.Names, want)
		}
	}
	g.protocol = protocol.V8
	for _, op := range []kv.Op{list, logoutAll} {
		g.expectCode(kv.CodeNoUser, "", op)
		g.expectCode(kv.CodeDenied, "writer", op)
	}
	g.must(kv.Root, kv.Access{Do: kv.AccessDisable})
	g.protocol = protocol.V7
	g.expectCode(kv.CodeAccessDisabled, "", logout)
	g.expectCode(kv.CodeMalformed, "", list)
	g.expectCode(kv.CodeMalformed, "", logoutAll)

	g.protocol = protocol.V8
	loggedIn("nobody", "reader", "root", "writer")
	g.must("", logout)
	own := g.client
	g.client = auth.PublicKey{2}
	g.must("", logoutAll, kv.Access{Do: kv.AccessEnable})
	g.client = own
	loggedIn("nobody", "root")
	for _, user := range []string{"reader", "writer"} {
		g.expectCode(kv.CodeNotLoggedIn, user, kv.Range{Interval: interval("b", "")})
	}
	g.must(kv.Root, kv.Access{Do: kv.AccessDisable})
	g.logins.Generation++
	loggedIn()
}

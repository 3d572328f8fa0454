package kv_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

var readerGet = kv.As{User: "reader", Op: kv.Range{Interval: interval("b", "")}}

type newestRows struct{ *memRows }

func (newestRows) Protocol() int { return protocol.Newest }

// unboundRows are of the last protocol version whose logins have no secret.
type unboundRows struct{ *memRows }

func (unboundRows) Protocol() int { return protocol.V8 }

// newExpiring has logins without secrets, and no leases, and the reader's login ends at 11,000.
func newExpiring(t *testing.T) *guarded {
	g := newGuarded(t)
	g.protocol = protocol.V8
	g.must("root", kv.Revoke{ID: 7}, kv.Revoke{ID: 8})
	g.must("", shareLogin("reader", "old"))
	g.logins = machine.LoginPolicy{TTLMillis: 10_000, Generation: 1}
	g.want(kv.CodeNotLoggedIn, readerGet)
	g.want(kv.CodeLoginFailed, tokenLogin("old", g.client))
	g.renew("reader")
	g.wantDue(11_000)
	return g
}

func (g *guarded) renew(user string) {
	g.Helper()
	if code := g.login(user, g.client, keyOf(user)); code != kv.CodeOK {
		g.Fatal(code)
	}
}

func (g *guarded) wantDue(want int64) {
	g.Helper()
	if due := (kv.Machine{}).Due(unboundRows{g.rows}); due != want {
		g.Fatalf("the keyspace is due at %d, want %d", due, want)
	}
}

func (g *guarded) readAfterExpire(want kv.Code) {
	g.Helper()
	kv.Machine{}.Expire(unboundRows{g.rows}, g.now)
	raw, _, _ := kv.Machine{}.Read(g.rows, machine.Call{Principal: g.client, Protocol: g.protocol, Logins: g.logins, Op: readerGet.Encode()})
	if r, err := kv.DecodeResult(raw); err != nil || r.Code != want {
		g.Fatalf("at %d, an unordered read gets %v, %v; want %v", g.now, r.Code, err, want)
	}
}

func TestLoginExpiresWhateverTheLaterTTL(t *testing.T) {
	for _, later := range []int64{10_000, 99_000, 0} {
		g := newExpiring(t)
		g.logins.TTLMillis, g.now = later, 10_999
		g.want(kv.CodeOK, readerGet)
		g.readAfterExpire(kv.CodeOK)
		g.now++
		g.want(kv.CodeNotLoggedIn, readerGet)
		g.readAfterExpire(kv.CodeNotLoggedIn)
		g.wantDue(0)
		g.want(kv.CodeNotLoggedIn, kv.As{User: "root", Op: readerGet.Op}) // of the earlier generation
		g.renew("reader")
		g.readAfterExpire(kv.CodeOK)
	}
}

func TestLoginKeepsOneEnd(t *testing.T) {
	g := newExpiring(t)
	g.now = 5000
	g.renew("reader")
	g.wantDue(15_000)
	g.must("", kv.Access{Do: kv.Logout, User: "reader"})
	g.wantDue(0)
	g.renew("reader")
	kv.Machine{}.EndLogins(g.rows)
	g.wantDue(0)
	g.want(kv.CodeNotLoggedIn, readerGet)
	g.renew("reader")
	g.logins.TTLMillis = 0
	g.renew("root")
	g.must("root", kv.Access{Do: kv.UserDelete, User: "reader"})
	g.wantDue(0)
}

func TestLoginIsNotRenewedOrShortenedByAToken(t *testing.T) {
	g := newExpiring(t)
	first, second := g.client, auth.PublicKey{9}
	g.now = 9000
	g.must("", shareLogin("reader", "one"), tokenLogin("one", first))
	g.client = second
	g.renew("reader")
	g.must("", tokenLogin("one", second))
	g.now = 11_000
	g.readAfterExpire(kv.CodeOK)
	g.client = first
	g.readAfterExpire(kv.CodeNotLoggedIn)
	g.want(kv.CodeLoginFailed, tokenLogin("one", first))
}

func TestLoginRenewalCancelsNoRestore(t *testing.T) {
	g := newExpiring(t)
	hash := func() (sum wire.Digest) {
		for from, more := []byte(nil), true; more; more = len(from) > 0 {
			from, sum = kv.Machine{}.HashAccess(g.rows, from, sum)
		}
		return sum
	}
	before := hash()
	g.now++
	if g.renew("reader"); hash() != before {
		t.Error("an expiring login is part of the hash")
	}
}

func TestLoginIsDueBeforeALongerLease(t *testing.T) {
	g := newExpiring(t)
	g.renew("root")
	g.now = 10_999
	g.must("root", kv.Grant{ID: 9, TTL: 3600})
	g.wantDue(11_000)
}

func TestLoginOutlivesTheEndOfOneThatItReplaced(t *testing.T) {
	g := newExpiring(t)
	g.logins, g.now = machine.LoginPolicy{TTLMillis: 5000, Generation: 2}, 9000
	g.renew("reader")
	g.now = 11_000
	g.readAfterExpire(kv.CodeOK)
}

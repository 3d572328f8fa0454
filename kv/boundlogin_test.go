package kv_test

import (
	"crypto/ed25519"
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

var weekMillis = kv.LoginLifetime.Milliseconds()

func secretNumber(n int) (secret [16]byte) {
	binary.BigEndian.PutUint64(secret[:], uint64(n))
	return secret
}

func hashNumber(n int) kv.LoginHash { return kv.HashLogin(secretNumber(n)) }

// readerWith is an operation of the user reader, with a numbered secret.
func readerWith(n int, op kv.Op) kv.As { return kv.As{User: "reader", Salt: secretNumber(n), Op: op} }

var renewal = kv.Access{Do: kv.LoginRenew}

// signLogin completes a login with a user's password, or with a token whose name begins with "token".
func (g *guarded) signLogin(signer string, op kv.SingleUseLogin) kv.SingleUseLogin {
	g.seq++
	challenge, _ := g.do("", kv.LoginChallenge{}).Reply.(kv.AccessReply)
	if op.User, op.Challenge = signer, challenge.Salt; strings.HasPrefix(signer, "token") {
		op.User, op.Token = "", auth.NewSigner(keyOf(signer)).Public()
	}
	copy(op.Signature[:], ed25519.Sign(keyOf(signer), op.Statement(g.cluster, []byte("k"), g.client)))
	return op
}

func (g *guarded) logInWith(signer string, op kv.SingleUseLogin) kv.Result {
	return g.do("", g.signLogin(signer, op))
}

func (g *guarded) wantLogin(want kv.Code, signer string, n int) {
	g.Helper()
	if r := g.logInWith(signer, kv.SingleUseLogin{Hash: hashNumber(n)}); r.Code != want {
		g.Fatalf("login %d of %s: %v, want %v", n, signer, r.Code, want)
	}
}

func (g *guarded) shareToken(n int, token string) {
	g.Helper()
	g.must("", readerWith(n, kv.ShareLogin{Key: auth.NewSigner(keyOf(token)).Public()}))
}

// newBound has no leases. The reader has logged in with secret 1, at the time 1,000.
func newBound(t *testing.T) *guarded {
	g := newGuarded(t)
	g.must("root", kv.Revoke{ID: 7}, kv.Revoke{ID: 8})
	g.protocol = protocol.Newest
	g.wantLogin(kv.CodeOK, "reader", 1)
	g.must("", readerWith(1, readerGet.Op))
	return g
}

func TestACopyOfAClientKeyHasNoLogin(t *testing.T) {
	g := newBound(t)
	hash := hashNumber(1)
	for _, guess := range [][16]byte{{}, {5}, kv.DelegatedSalt(), secretNumber(2), [16]byte(hash[:])} {
		for _, op := range []kv.Op{readerGet.Op, renewal, kv.ShareLogin{Key: auth.NewSigner(keyOf("token")).Public()}} {
			if r := g.do("", kv.As{User: "reader", Salt: guess, Op: op}); r.Code != kv.CodeNotLoggedIn && r.Code != kv.CodeNoUser {
				t.Errorf("%T with the secret %x: %v", op, guess, r.Code)
			}
		}
		g.must("", kv.As{User: "reader", Salt: guess, Op: readerLogout})
	}
	g.must("", readerLogout, readerWith(1, readerGet.Op))
	g.want(kv.CodeNotLoggedIn, kv.As{User: "root", Salt: secretNumber(1), Op: readerGet.Op})
	g.want(kv.CodeLoginFailed, kv.Access{Do: kv.Logout, User: "stranger"})

	intercepted := g.signLogin("reader", kv.SingleUseLogin{Hash: hashNumber(2)})
	forged := intercepted
	forged.Hash = hashNumber(3)
	g.want(kv.CodeLoginFailed, forged)
	g.want(kv.CodeOK, intercepted)
	g.want(kv.CodeLoginFailed, intercepted)

	g.client = auth.PublicKey{2}
	g.want(kv.CodeNotLoggedIn, readerWith(1, readerGet.Op))
}

func TestTheUpgradeEndsLoginsAndTokens(t *testing.T) {
	g := newGuarded(t)
	g.protocol = protocol.V8
	g.must("", shareLogin("reader", "token"), readerGet)
	g.want(kv.CodeMalformed, g.signLogin("reader", kv.SingleUseLogin{Hash: hashNumber(1)}))
	g.want(kv.CodeMalformed, kv.As{User: "reader", Op: renewal})
	tag := g.saltOf(g.signLogin("reader", kv.SingleUseLogin{}))
	opened := g.subscriptionTerms(readerGet.Salt, false)

	g.protocol = protocol.Newest
	g.want(kv.CodeNotLoggedIn, readerGet)
	g.want(kv.CodeNotLoggedIn, kv.As{User: "reader", Salt: tag, Op: readerGet.Op})
	g.wantLogin(kv.CodeLoginFailed, "token", 1)
	g.want(kv.CodeLoginFailed, g.signLogin("reader", kv.SingleUseLogin{}))
	if code := g.login("reader", g.client, keyOf("reader")); code != kv.CodeDenied {
		t.Errorf("a legacy login: %v", code)
	}
	if g.subscriptionTerms(readerGet.Salt, true) == opened {
		t.Error("a subscription outlives the upgrade")
	}
	g.wantLogin(kv.CodeOK, "reader", 1)
	g.shareToken(1, "token 2")
	g.want(kv.CodeDenied, tokenLogin("token 2", g.client))
}

func (g *guarded) subscriptionTerms(secret [16]byte, loggedIn bool) changes.Terms {
	op := kv.As{User: "reader", Salt: secret, Op: kv.Changes{From: kv.Position{Revision: 1}}}
	call := machine.Call{Principal: g.client, Protocol: g.protocol, Logins: g.logins, Op: op.Encode()}
	grant, _, _ := kv.Machine{}.ChangeSource().Authorize(g.rows, call, []changes.Span{{Lo: []byte("b")}}, loggedIn)
	return grant.Terms
}

func TestALoginThatHasEndedNeverWorksAgain(t *testing.T) {
	reenable := kv.Access{Do: kv.AccessEnable}
	samePassword := kv.Secret{Key: auth.NewSigner(keyOf("reader")).Public(), Salt: [16]byte{5}}
	for name, end := range map[string]func(*guarded){
		"logout":       func(g *guarded) { g.must("", readerWith(1, readerLogout)) },
		"logout-all":   func(g *guarded) { g.must("root", kv.Access{Do: kv.LogoutAll, User: "reader"}) },
		"password":     func(g *guarded) { g.must("root", kv.Access{Do: kv.UserKey, User: "reader", Secret: samePassword}) },
		"disable":      func(g *guarded) { g.must("root", kv.Access{Do: kv.AccessDisable}, reenable) },
		"reset-access": func(g *guarded) { kv.Machine{}.ResetAccess(newestRows{g.rows}); g.must("", reenable) },
		"login-ttl":    func(g *guarded) { g.logins.Generation++ },
		"recovery":     func(g *guarded) { kv.Machine{}.EndLogins(g.rows) },
		"a week":       func(g *guarded) { g.now += weekMillis },
	} {
		t.Run(name, func(t *testing.T) {
			g := newBound(t)
			end(g)
			g.want(kv.CodeNotLoggedIn, readerWith(1, renewal))
			r := g.logInWith("reader", kv.SingleUseLogin{Hash: hashNumber(2), Previous: hashNumber(1)})
			if reply, _ := r.Reply.(kv.AccessReply); r.Code != kv.CodeOK || reply.Enabled {
				t.Fatalf("the next login: %v, %+v", r.Code, reply)
			}
			g.want(kv.CodeNotLoggedIn, readerWith(1, readerGet.Op))
			g.want(kv.CodeOK, readerWith(2, readerGet.Op))
		})
	}
}

func TestDisablingAuthenticationEndsTokensAndSubscriptions(t *testing.T) {
	g := newBound(t)
	g.shareToken(1, "token")
	opened := g.subscriptionTerms(secretNumber(1), false)
	listed := func() []string { return g.do("root", kv.Access{Do: kv.LoginList}).Reply.(kv.AccessReply).Names }
	if users := listed(); !slices.Equal(users, []string{"reader", "root"}) {
		t.Errorf("logged in: %q", users)
	}
	g.must("root", kv.Access{Do: kv.AccessDisable})
	if users := listed(); len(users) > 0 {
		t.Errorf("still logged in: %q", users)
	}
	g.must("", kv.Access{Do: kv.AccessEnable})
	g.wantLogin(kv.CodeLoginFailed, "token", 2)
	if g.subscriptionTerms(secretNumber(1), true) == opened {
		t.Error("a subscription outlives its login")
	}
}

func TestALoginExtendsThePreviousOne(t *testing.T) {
	g := newBound(t)
	g.now += weekMillis - 1
	if r := g.logInWith("reader", kv.SingleUseLogin{Hash: hashNumber(2), Previous: hashNumber(1)}); !r.Reply.(kv.AccessReply).Enabled {
		t.Fatal("the previous login was not extended")
	}
	g.now += weekMillis - 1
	g.want(kv.CodeOK, readerWith(1, readerGet.Op))
	g.want(kv.CodeNotLoggedIn, readerWith(2, readerGet.Op))
}

// wantEnd checks that an unordered read with a secret works until a time, and no longer.
func (g *guarded) wantEnd(n int, end int64) {
	g.Helper()
	for now, want := range []kv.Code{kv.CodeOK, kv.CodeNotLoggedIn} {
		kv.Machine{}.Expire(newestRows{g.rows}, end-1+int64(now))
		call := machine.Call{Principal: g.client, Protocol: g.protocol, Logins: g.logins, Op: readerWith(n, readerGet.Op).Encode()}
		raw, _, _ := kv.Machine{}.Read(g.rows, call)
		if r, err := kv.DecodeResult(raw); err != nil || r.Code != want {
			g.Fatalf("%d ms after the end: %v, %v; want %v", now-1, r.Code, err, want)
		}
	}
}

func TestALoginEndsAWeekAfterItsLastRenewal(t *testing.T) {
	g := newBound(t)
	g.now += weekMillis - 1
	g.must("", readerWith(1, renewal))
	if due := (kv.Machine{}).Due(newestRows{g.rows}); due != g.now+weekMillis {
		t.Errorf("the keyspace is due at %d, want %d", due, g.now+weekMillis)
	}
	g.wantEnd(1, g.now+weekMillis)
}

func TestNoRenewalOrTokenPassesTheLoginTTL(t *testing.T) {
	g := newBound(t)
	g.logins = machine.LoginPolicy{TTLMillis: 10_000, Generation: 1}
	g.wantLogin(kv.CodeOK, "reader", 2)
	g.now += 9000
	g.must("", readerWith(2, renewal))
	g.shareToken(2, "token")
	g.wantLogin(kv.CodeOK, "token", 3)
	g.wantLogin(kv.CodeOK, "reader", 4)
	g.wantLogin(kv.CodeOK, "token", 4)
	g.wantEnd(3, 11_000)
	g.want(kv.CodeNotLoggedIn, readerWith(2, readerGet.Op))
	g.wantEnd(4, 20_000)
}

// fillLogins copies the row of a login until its kind has so many more, which is faster than signing each.
func (g *guarded) fillLogins(n, from, count int) {
	hash := hashNumber(n)
	prefix := append([]byte("\x09\x06reader"), g.client[:]...)
	value, ok := g.rows.Get(slices.Concat(prefix, hash[:]))
	if !ok {
		g.Fatalf("login %d has no row", n)
	}
	value = slices.Clone(value)
	for i := range count {
		hash = hashNumber(from + i)
		g.rows.Set(slices.Concat(prefix, hash[:]), value)
	}
}

func TestAtTheLimitOnlyAnAbandonedLoginGivesWay(t *testing.T) {
	const hosts = 100_000 // the number of the first of them
	g := newBound(t)
	g.now += time.Hour.Milliseconds()
	g.wantLogin(kv.CodeOK, "reader", 2)
	g.fillLogins(2, hosts, kv.MaxLogins-2)
	g.now += 2 * kv.LoginRenewalDelay(0).Milliseconds() // their first renewal may still come
	g.shareToken(2, "token")

	g.wantLogin(kv.CodeOK, "token", 3)
	g.fillLogins(3, 2*hosts, kv.MaxLogins-1)
	g.wantLogin(kv.CodeTooManyLogins, "token", 4)
	g.want(kv.CodeOK, readerWith(1, readerGet.Op))

	g.wantLogin(kv.CodeOK, "reader", 5)
	g.want(kv.CodeNotLoggedIn, readerWith(1, readerGet.Op))
	g.wantLogin(kv.CodeTooManyLogins, "reader", 6)
	g.wantLogin(kv.CodeOK, "reader", 5)
	g.wantLogin(kv.CodeOK, "writer", 6)
	for i := range kv.MaxLogins - 2 {
		g.want(kv.CodeOK, readerWith(hosts+i, kv.Access{Do: kv.AccessCheck}))
	}
	g.client = auth.PublicKey{2}
	g.wantLogin(kv.CodeOK, "reader", 6)
}

func TestADelegateNeedsNoLogin(t *testing.T) {
	g := newBound(t)
	g.client, g.delegate = auth.PublicKey{2}, true
	g.must("", readerGet, kv.As{User: "reader", Salt: kv.DelegatedSalt(), Op: readerGet.Op})
	g.want(kv.CodeNotLoggedIn, readerWith(1, readerGet.Op)) // a gateway's ended token
}

func TestATokenNeitherTakesOverNorReplacesALogin(t *testing.T) {
	g := newBound(t)
	g.shareToken(1, "token")
	g.wantLogin(kv.CodeOK, "token", 2)
	g.fillLogins(2, 100_000, kv.MaxLogins-2)
	g.wantLogin(kv.CodeOK, "token", 1) // it still counts as a login with the password
	g.wantLogin(kv.CodeOK, "token", 3)

	g.now += time.Hour.Milliseconds() // all are abandoned
	g.shareToken(1, "token 2")
	g.wantLogin(kv.CodeTooManyLogins, "token 2", 4)
}

func TestALoginByTokenOutlastsTheWeekOfItsSource(t *testing.T) {
	g := newBound(t)
	g.shareToken(1, "token")
	g.wantLogin(kv.CodeOK, "token", 2)
	g.now += weekMillis - 1
	g.must("", readerWith(2, renewal))
	g.wantEnd(2, g.now+weekMillis)
}

func TestALogoutIsReportedToSubscriptions(t *testing.T) {
	g := newBound(t)
	rows := &observedRows{newestRows: newestRows{g.rows}}
	kv.Machine{}.Execute(rows, machine.Call{Principal: g.client, Protocol: g.protocol, Op: readerWith(1, readerLogout).Encode()})
	if want := "reader/" + string(g.client[:1]); !slices.Equal(rows.logouts, []string{want}) {
		t.Errorf("the logouts are %q, want %q", rows.logouts, want)
	}
}

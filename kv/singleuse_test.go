package kv_test

import (
	"crypto/ed25519"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

var readerLogout = kv.Access{Do: kv.Logout, User: "reader"}

// saltOf returns the Salt of the reply to an operation that must succeed.
func (g *guarded) saltOf(op kv.Op) [16]byte {
	g.Helper()
	r := g.do("", op)
	if r.Code != kv.CodeOK {
		g.Fatalf("%T: %v", op, r.Code)
	}
	return r.Reply.(kv.AccessReply).Salt
}

// challenge asks for one in a new slot.
func (g *guarded) challenge() [16]byte {
	g.Helper()
	g.seq++
	return g.saltOf(kv.LoginChallenge{})
}

// answer signs a challenge with the password of "reader", or with the token of any other name.
func (g *guarded) answer(signer string, challenge [16]byte) kv.SingleUseLogin {
	op := kv.SingleUseLogin{User: signer, Challenge: challenge}
	if signer != "reader" {
		op.User, op.Token = "", auth.NewSigner(keyOf(signer)).Public()
	}
	copy(op.Signature[:], ed25519.Sign(keyOf(signer), op.Statement(g.cluster, []byte("k"), g.client)))
	return op
}

func TestLoginWorksOnce(t *testing.T) {
	for name, end := range map[string]func(*guarded){
		"expiry":          func(g *guarded) { g.now += 10_000 },
		"logout":          func(g *guarded) { g.must("", readerLogout) },
		"next generation": func(g *guarded) { g.logins.Generation++ },
		"lost slots": func(g *guarded) {
			kv.Machine{}.EndLogins(g.rows)
			g.seq, g.now = 0, g.now+1
		},
	} {
		for _, signer := range []string{"reader", "token"} {
			t.Run(name+"/"+signer, func(t *testing.T) {
				g := newExpiring(t)
				g.must("", shareLogin("reader", "token"), readerLogout)
				recorded := g.answer(signer, g.challenge())
				g.must("", recorded, readerGet)
				end(g)
				g.want(kv.CodeLoginFailed, recorded)
				fresh := g.challenge()
				g.want(kv.CodeLoginFailed, recorded)
				recorded.Challenge = fresh
				g.want(kv.CodeLoginFailed, recorded)
				g.want(kv.CodeNotLoggedIn, readerGet)
				g.must("", g.answer("reader", fresh), readerGet)
			})
		}
	}
}

func TestLoginWorksOnlyWhereItWasSignedFor(t *testing.T) {
	g := newExpiring(t)
	op := kv.SingleUseLogin{User: "reader", Challenge: g.challenge()}
	for _, statement := range [][]byte{
		op.Statement([32]byte{2}, []byte("k"), g.client),
		op.Statement(g.cluster, []byte("other"), g.client),
		op.Statement(g.cluster, []byte("k"), auth.PublicKey{2}),
		kv.SingleUseLogin{User: "writer", Challenge: op.Challenge}.Statement(g.cluster, []byte("k"), g.client),
		kv.LoginStatement([]byte("k"), g.client, "reader"),
	} {
		copy(op.Signature[:], ed25519.Sign(keyOf("reader"), statement))
		g.want(kv.CodeLoginFailed, op)
	}
	op = g.answer("reader", op.Challenge)
	g.want(kv.CodeLoginFailed, kv.Access{Do: kv.Login, User: "reader", Signature: op.Signature})
	g.want(kv.CodeOK, op)
}

func TestLoginWithoutAChallengeIsARead(t *testing.T) {
	g := newExpiring(t)
	g.must("", readerLogout)
	trial, writes := g.answer("reader", [16]byte{}), g.rows.writes
	g.want(kv.CodeOK, trial)
	g.want(kv.CodeLoginFailed, kv.SingleUseLogin{User: "reader"})
	g.want(kv.CodeNotLoggedIn, readerGet)
	if g.rows.writes != writes || !kv.ReadOnly(trial) || kv.ReadOnly(g.answer("reader", g.challenge())) {
		t.Error("a login must write if and only if it has a challenge")
	}
}

func TestLoginChallengesEnd(t *testing.T) {
	g := newExpiring(t)
	first, second := g.challenge(), g.challenge()
	g.now += 59_999
	g.want(kv.CodeOK, g.answer("reader", first))
	g.now++
	g.want(kv.CodeLoginFailed, g.answer("reader", second))
	open := g.challenge()
	kv.Machine{}.EndLogins(g.rows)
	g.want(kv.CodeLoginFailed, g.answer("reader", open))
}

func TestLoginChallengesAreBoundedForEachKey(t *testing.T) {
	g := newExpiring(t)
	neighbour, neighbours := g.client, g.challenge()
	g.client = auth.PublicKey{9}
	var flood [][16]byte // all in one slot
	for range 300 {
		flood = append(flood, g.saltOf(kv.LoginChallenge{}))
	}
	g.want(kv.CodeLoginFailed, g.answer("reader", flood[300-257]))
	g.want(kv.CodeLoginFailed, g.answer("reader", neighbours))
	for _, i := range []int{299, 300 - 256, 100} {
		g.want(kv.CodeOK, g.answer("reader", flood[i]))
		g.want(kv.CodeLoginFailed, g.answer("reader", flood[i]))
	}
	g.client = neighbour
	g.want(kv.CodeOK, g.answer("reader", neighbours))
}

func TestLoginsOfTheLegacyFormCanBeTurnedOff(t *testing.T) {
	g := newExpiring(t)
	g.must("", shareLogin("reader", "token"), tokenLogin("token", g.client), readerLogout)
	g.logins.SingleUseOnly = true
	if code := g.login("reader", g.client, keyOf("reader")); code != kv.CodeDenied {
		t.Errorf("a legacy login gets %v", code)
	}
	g.want(kv.CodeDenied, tokenLogin("token", g.client))
	g.want(kv.CodeNotLoggedIn, readerGet)
	g.must("", g.answer("reader", g.challenge()), g.answer("token", g.challenge()), readerGet)
}

func TestLoginTokensEndWhenAuthenticationIsDisabled(t *testing.T) {
	g := newGuarded(t)
	g.protocol = protocol.V8
	logIn := func(signer string) kv.Op {
		return kv.As{User: "reader", Salt: g.saltOf(g.answer(signer, g.challenge())), Op: readerGet.Op}
	}
	for token, disable := range map[string]func(){
		"disabled": func() { g.must("root", kv.Access{Do: kv.AccessDisable}) },
		"reset":    func() { kv.Machine{}.ResetAccess(unboundRows{g.rows}) },
	} {
		g.must("", shareLogin("reader", token))
		withPassword, withToken := logIn("reader"), logIn(token)
		g.must("", withPassword, withToken)
		disable()
		g.must("", kv.Access{Do: kv.AccessEnable}, readerGet) // the client key stays logged in
		g.must("", logIn("reader"))
		g.want(kv.CodeNotLoggedIn, withPassword)
		g.want(kv.CodeNotLoggedIn, withToken)
		g.want(kv.CodeLoginFailed, g.answer(token, g.challenge()))
		g.want(kv.CodeLoginFailed, tokenLogin(token, g.client))
		g.want(kv.CodeOK, kv.As{User: "reader", Salt: [16]byte{5}, Op: readerGet.Op}) // as a released client sends it
	}
}

package sshagent

import (
	"context"
	"crypto"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// countingAgent counts its prompts, and calls duringPrompt in each.
type countingAgent struct {
	agent.Agent
	prompts      atomic.Int32
	duringPrompt func()
}

func (a *countingAgent) Sign(key ssh.PublicKey, message []byte) (*ssh.Signature, error) {
	a.prompts.Add(1)
	a.duringPrompt()
	return a.Agent.Sign(key, message)
}

func countedKey(t *testing.T, duringPrompt func()) (*Key, *countingAgent) {
	a := &countingAgent{Agent: agent.NewKeyring(), duringPrompt: duringPrompt}
	check(t, a.Add(agent.AddedKey{PrivateKey: private}))
	t.Cleanup(temporaries.Clear)
	return keyAt(t, func(conn net.Conn) { _ = agent.ServeAgent(a, conn) }), a
}

func (a *countingAgent) wantPrompts(t *testing.T, want int32) {
	t.Helper()
	if got := a.prompts.Load(); got != want {
		t.Errorf("the agent was asked %d times, want %d", got, want)
	}
}

func TestRefusedSignatureNamesThePrompt(t *testing.T) {
	a := &faultyAgent{Agent: agent.NewKeyring(), refusal: errors.New("wrong length")}
	check(t, a.Add(agent.AddedKey{PrivateKey: private}))
	k := keyAt(t, func(conn net.Conn) { _ = agent.ServeAgent(a, conn) })
	_, err := k.Sign(nil, make([]byte, CardMessageBytes), crypto.Hash(0))
	wantError(t, err, "approve the agent's prompt")
}

func TestTemporaryKeyIsSharedAndRenewed(t *testing.T) {
	k, a := countedKey(t, func() {})
	cluster := wire.Digest{1}
	first, err := k.Temporary(cluster)
	check(t, err)
	if d := first.Delegation; !d.SignedBy(auth.Ed25519{}, cluster, public) || !d.InForce(time.Now().UnixMilli()) || d.Key != auth.NewSigner(first.Private).Public() {
		t.Errorf("the delegation %+v is not valid", d)
	}
	if again, _ := NewKey(public).Named(cluster, false); again != first {
		t.Error("another Key of the process has another temporary key")
	}
	a.wantPrompts(t, 1)
	first.Delegation.Expires = time.Now().Add(renewalMargin / 2).UnixMilli()
	if renewed, _ := k.Named(cluster, false); renewed == nil || renewed == first {
		t.Error("a delegation that is about to expire was not replaced")
	}
	a.wantPrompts(t, 2)
}

func TestServersCauseFewPrompts(t *testing.T) {
	k, a := countedKey(t, func() {})
	_, err := k.Named(wire.Digest{9}, false)
	wantError(t, err, "another cluster")
	a.wantPrompts(t, 0)
	for i := range byte(10) {
		if _, err := k.Named(wire.Digest{i}, true); (err == nil) != (i < maxDiscovered) {
			t.Errorf("cluster %d: %v", i, err)
		}
	}
	a.wantPrompts(t, maxDiscovered)
}

func TestClockStandsStillDuringAPrompt(t *testing.T) {
	var moved atomic.Int64
	k, _ := countedKey(t, func() {
		before := Now()
		<-time.After(time.Millisecond)
		moved.Store(int64(Now().Sub(before)))
	})
	if check(t, sign(k)); moved.Load() != 0 {
		t.Errorf("the clock has moved by %v", time.Duration(moved.Load()))
	}
}

func TestTimeoutLeavesPromptsOut(t *testing.T) {
	NewKey(public)
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, cancel := WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		<-time.After(time.Second)
		stop := waiting.start()
		<-time.After(time.Minute)
		stop()
		if deadline, _ := ctx.Deadline(); ctx.Err() != nil || time.Until(deadline) != 4*time.Second {
			t.Errorf("after the prompt, %v are left, and the error is %v", time.Until(deadline), ctx.Err())
		}
		if <-ctx.Done(); time.Since(began) != 65*time.Second || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Errorf("it has ended after %v with %v", time.Since(began), ctx.Err())
		}

		parent, interrupt := context.WithCancel(t.Context())
		ctx, cancel = WithTimeout(parent, time.Hour)
		defer cancel()
		if interrupt(); !errors.Is(ctx.Err(), context.Canceled) {
			t.Errorf("after an interruption, the error is %v", ctx.Err())
		}
	})
}

package sshagent

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/session"
)

var (
	private = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	public  = auth.NewSigner(private).Public()
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %q", err, text)
	}
}

// keyAt returns a key whose socket is served by a function. The path is relative, to keep it short.
func keyAt(t *testing.T, serve func(net.Conn)) *Key {
	t.Chdir(t.TempDir())
	t.Setenv(SocketVariable, "socket")
	listener, err := net.Listen("unix", "socket")
	check(t, err)
	t.Cleanup(func() { check(t, listener.Close()) })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			serve(conn)
			_ = conn.Close()
		}
	}()
	return NewKey(public)
}

// faultyAgent signs another message, unless it refuses.
type faultyAgent struct {
	agent.Agent
	refusal error
	asked   atomic.Int32
}

func (a *faultyAgent) Sign(key ssh.PublicKey, _ []byte) (*ssh.Signature, error) {
	if a.asked.Add(1); a.refusal != nil {
		return nil, a.refusal
	}
	return a.Agent.Sign(key, []byte("other"))
}

func sign(k *Key) error {
	_, err := k.Sign(nil, []byte("message"), crypto.Hash(0))
	return err
}

func TestFailureStopsTheCommandAndFurtherRequests(t *testing.T) {
	for text, refusal := range map[string]error{"invalid signature": nil, "refused to sign": errors.New("declined")} {
		a := &faultyAgent{Agent: agent.NewKeyring(), refusal: refusal}
		check(t, a.Add(agent.AddedKey{PrivateKey: private}))
		k := keyAt(t, func(conn net.Conn) { _ = agent.ServeAgent(a, conn) })
		err := Guard(t.Context(), func(ctx context.Context) error {
			wantError(t, sign(k), text)
			wantError(t, sign(k), text)
			wantError(t, ctx.Err(), "canceled")
			return &advice.Error{Outcome: session.OutcomeUnknown, Cause: "interrupted"}
		})
		if wantError(t, err, text); !advice.Unknown(err) || a.asked.Load() != 1 || k.Err() == nil {
			t.Errorf("after %d requests, the command ends with %#v", a.asked.Load(), err)
		}
	}
}

func TestHangingAgent(t *testing.T) {
	k := keyAt(t, func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
	k.timeout = 20 * time.Millisecond
	wantError(t, k.Check(), "has not answered")
	wantError(t, sign(k), "has not answered")

	ctx, interrupt := context.WithCancel(t.Context())
	k = keyAt(t, func(conn net.Conn) { interrupt(); _, _ = io.Copy(io.Discard, conn) })
	wantError(t, Guard(ctx, func(context.Context) error { return sign(k) }), "interrupted")
}

func TestSocketOfAnotherProgram(t *testing.T) {
	for _, answer := range []string{"", "HTTP/1.1 400", "\x00\x00\x00\x01\x06", "\x00\x00\x00\x05\x0c\xff\xff\xff\xff"} {
		k := keyAt(t, func(conn net.Conn) {
			_, _ = conn.Read(make([]byte, 1024))
			_, _ = io.WriteString(conn, answer)
		})
		wantError(t, sign(k), "does not list its keys")
	}
}

func TestFailureThatTheCommandIgnoresIsReported(t *testing.T) {
	t.Setenv(SocketVariable, "")
	wantError(t, Guard(t.Context(), func(context.Context) error {
		_ = sign(NewKey(public)) // as auth.Signer must
		return nil
	}), "is not set")
}

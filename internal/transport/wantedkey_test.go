package transport

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/admission"
)

// offering makes an attempt offer the ALPN names of a dialer.
func offering(o DialOptions) func(*tls.Config) {
	return func(c *tls.Config) { c.NextProtos = o.tlsConfig().NextProtos }
}

// After a node has changed its key, the hosts that know the new one must not wait behind those that do not.
func TestClientsThatWantAnotherKeyCostNoTurn(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		client, previous := s.client(1).id, s.client(strangerSeed).id.Key()
		for range 3 * admission.HandshakeBurst {
			if got := s.connect(1, 1, offering(DialOptions{Identity: client, Want: previous})); got.kind != RefusedKey || got.took != 0 {
				t.Fatalf("a client that wants the previous key gets %v after %v", got.kind, got.took)
			}
		}
		for name, o := range map[string]DialOptions{
			"the present key": {Identity: client, Want: s.key},
			"any key":         {Identity: client, Want: previous, AnyKey: true},
		} {
			if got := s.connect(1, 1, offering(o)); got.kind != 0 || got.took != 0 {
				t.Errorf("a client that wants %s gets %v after %v", name, got.kind, got.took)
			}
		}
	})
}

// Nodes and operators name no key, so that their logs show which one they have met.
func TestProtectedDialerLearnsTheOtherKey(t *testing.T) {
	a, b, other := newParty(t, 1), newParty(t, 2), newParty(t, 3)
	a.id = a.id.Protected()
	defer a.dial(b.serve(a), other).Close()
	if e := a.expectEvent(RefusedKey); !strings.Contains(e.Reason, fmt.Sprintf("%x", b.id.Key())) {
		t.Errorf("the reason is %q", e.Reason)
	}
}

// The name authenticates nothing: a server that ignores it, as an older or a hostile one does, must still prove the key.
func TestClientChecksTheKeyOfAServerThatIgnoresTheName(t *testing.T) {
	bubble(t, func(t *testing.T, a, b *party, _ *pipes) {
		for want, kind := range map[Key]Kind{b.id.Key(): 0, a.id.Key(): RefusedKey} {
			near, far := net.Pipe()
			go func() {
				_, _ = tls.Server(far, b.id.serverConfig()).Write([]byte{greeting}) // the client's result tells
			}()
			c := newConn(near, tls.Client, DialOptions{Identity: a.id, Want: want}.tlsConfig(), NewInbox(0))
			if got, err := awaitWelcome(c); got != kind {
				t.Errorf("got %v, want %v: %v", got, kind, err)
			}
			c.shut()
		}
	})
}

package transport

import (
	"crypto/tls"
	"testing"
)

// offering makes an attempt offer the ALPN names of a dialer.
func offering(o DialOptions) func(*tls.Config) {
	return func(c *tls.Config) { c.NextProtos = o.tlsConfig().NextProtos }
}

// After a node has changed its key, the hosts that know the new one must not wait behind those that do not.
func TestClientsThatWantAnotherKeyCostNoTurn(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		client, previous := s.client(1).id, s.client(strangerSeed).id.Key()
		for range 3 * greetBurst {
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

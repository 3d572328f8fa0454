package transport

import (
	"crypto/tls"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

const operatorSeed = 200

// scarceServer has descriptors for its reserved connections and a few spare ones.
type scarceServer struct {
	*Server
	t       *testing.T
	budget  *fdlimit.Budget
	network *pipes
}

func withScarceServer(t *testing.T, spare int, test func(*testing.T, scarceServer)) {
	bubble(t, func(t *testing.T, _, b *party, network *pipes) {
		options, operator := b.serverOptions(), newParty(t, operatorSeed).id.Key()
		options.Allow = func(Key) bool { return true }
		options.Protected = func(key Key) bool { return key == operator }
		budget := fdlimit.NewBudget(func() int { return 1024 })
		all := budget.Unreserved()
		s := scarceServer{serveWithin(budget, options, network), t, budget, network}
		release := budget.Hold(budget.Unreserved() - spare)
		defer func() {
			release()
			if err := s.Close(); err != nil || !budget.Account(nil).Use(all) {
				t.Errorf("the closed server keeps descriptors: %v", err)
			}
		}()
		test(t, s)
	})
}

// connect makes so many attempts with a key, which must then have want connections.
func (s scarceServer) connect(seed byte, attempts, want int) {
	s.t.Helper()
	id := newParty(s.t, seed).id
	for range attempts {
		c := newConn(mustDial(s.t, s.network), tls.Client, id.clientConfig(s.options.Identity.Key()), nil)
		if kind, err := awaitWelcome(c); err != nil && kind != AtCapacity {
			s.t.Fatalf("%v: %v", kind, err)
		}
	}
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if got := len(s.links[id.Key()]); got != want || len(s.conns) != s.linked+len(s.unproven) {
		s.t.Fatalf("key %d has %d connections, want %d; %d are open and %d counted", seed, got, want, len(s.conns), s.linked+len(s.unproven))
	}
}

func TestKeysShareScarceDescriptors(t *testing.T) {
	withScarceServer(t, 8, func(_ *testing.T, s scarceServer) {
		s.connect(10, 45, 40)
		s.connect(11, 25, 20)
		defer s.budget.Hold(6)()
		s.connect(10, 0, 17)
		s.connect(11, 0, 17)
	})
}

func TestProtectedKeyGetsIntoAFullServer(t *testing.T) {
	withScarceServer(t, 0, func(t *testing.T, s scarceServer) {
		for seed := range byte(reservedLinks) {
			s.connect(10+seed, 1, 1)
		}
		late := newParty(t, 100)
		link := dial(late.dialOptions("", s.options.Identity.Key()), s.network.dial)
		defer link.Close()
		late.expectEvent(AtCapacity)
		s.connect(operatorSeed, 2*protectedPerKey, protectedPerKey)
		s.connect(101, 1, 0)
	})
}

func TestSilentConnectionsTakeNoDescriptorFromKeys(t *testing.T) {
	withScarceServer(t, 8, func(t *testing.T, s scarceServer) {
		s.connect(10, 36, 36)
		for range 100 {
			mustDial(t, s.network)
		}
		s.connect(10, 0, 36)
		if got := len(s.unproven); got != reservedUnproven+4 {
			t.Errorf("%d silent connections are open", got)
		}
		s.connect(10, 5, 40)
	})
}

// Otherwise the retries of refused clients would keep the operators of their network out.
func TestRefusedClientIsNotCharged(t *testing.T) {
	withScarceServer(t, 0, func(t *testing.T, s scarceServer) {
		s.connect(10, reservedLinks, reservedLinks)
		began := time.Now()
		s.gates.each[netip.Prefix{}].next = began.Add(greetGap)
		s.connect(10, 3, reservedLinks)
		if took := time.Since(began); took != 3*greetGap {
			t.Errorf("three refusals took %v", took)
		}
	})
}

// A crashed host leaves connections behind, which must not keep it out when it returns.
func TestProtectedKeyReplacesItsOwnConnection(t *testing.T) {
	withScarceServer(t, 0, func(t *testing.T, s scarceServer) {
		s.connect(operatorSeed, reservedLinks, reservedLinks)
		c := newConn(mustDial(t, s.network), tls.Client, newParty(t, operatorSeed).id.clientConfig(s.options.Identity.Key()), nil)
		if kind, err := awaitWelcome(c); err != nil {
			t.Errorf("%v: %v", kind, err)
		}
		s.connect(operatorSeed, 0, reservedLinks)
	})
}

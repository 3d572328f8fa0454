package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
)

// Without refunds, the hosts of one address would need 9 s, and those of many 1.5 s.
func TestFleetConnectsAtTheSpeedOfTheCPU(t *testing.T) {
	const hosts = 365
	for name, hostOf := range map[string]func(int) int{"one address": oneHost(1), "an address each": hostsFrom(1)} {
		withSite(t, 0, func(t *testing.T, s *site) {
			if made, took := s.connectAll(1, hosts, hostOf); len(made) != hosts || took != 0 || s.Load() != (Load{Links: hosts, MaxLinks: defaultMaxLinks}) {
				t.Errorf("%s: %d connected in %v; %+v", name, len(made), took, s.Load())
			}
		})
	}
}

// started returns how many handshakes of stalled connections have begun.
func (s *site) started() (count int) {
	s.settle()
	s.Server.mu.Lock()
	defer s.Server.mu.Unlock()
	for _, a := range s.acceptor.Applicants() {
		if a.Phase() == admission.Begun {
			count++
		}
	}
	return count
}

func TestHandshakesAreSpaced(t *testing.T) {
	for networks, perSecond := range map[int]int{1: 33, 20: 200} {
		withSite(t, 0, func(t *testing.T, s *site) {
			for host := range networks {
				s.stall(host, 300/networks)
			}
			atOnce := s.started()
			<-time.After(time.Second)
			if later := s.started() - atOnce; atOnce != admission.HandshakeBurst+1 || later != perSecond {
				t.Errorf("%d networks got %d handshakes at once, and %d in the next second", networks, atOnce, later)
			}
		})
	}
}

// A fleet passes a flood from many networks, because those have proven no key.
func TestNetworksWaitForThemselves(t *testing.T) {
	const flooders = 20
	withSite(t, 0, func(t *testing.T, s *site) {
		for host := range flooders {
			s.stall(host, 20)
		}
		if made, took := s.connectAll(1, 100, oneHost(flooders)); len(made) != 100 || took > (flooders+1)*admission.TotalGap {
			t.Errorf("%d connected in %v", len(made), took)
		}
	})
}

func TestCrowdWaits(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		s.indebt(1, admission.MaxHandshakeDebt)
		if got := s.connect(1, 1); got.kind != 0 || got.took != admission.MaxHandshakeDebt {
			t.Errorf("behind the longest debt: %v after %v", got.kind, got.took)
		}
		s.indebt(1, time.Hour)
		if got := s.connect(1, 1); got.kind != TooManyConnections || got.took != admission.HandshakeWait {
			t.Errorf("behind an endless queue: %v after %v", got.kind, got.took)
		}
		if s.settle(); s.Load() != (Load{Links: 1, MaxLinks: defaultMaxLinks, TurnedAway: 1}) {
			t.Errorf("%+v", s.Load())
		}
	})
}

// A node may share its address with a fleet, or with a flood.
func TestProtectedDialerPassesTheClients(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		s.stall(1, 200)
		node, began := s.client(operatorSeed), time.Now()
		options := node.dialOptions("", s.key)
		options.Identity = node.id.Protected()
		link := dial(options, func(context.Context, string) (net.Conn, error) { return s.open(1), nil })
		defer link.Close()
		if next(t, node.up); time.Since(began) != 0 {
			t.Errorf("it waited for %v", time.Since(began))
		}
		<-time.After(admission.HandshakeWait) // the stalled connections leave the queue
		s.indebt(1, time.Hour)
		for range admission.HandshakeBurst + 1 {
			s.connect(strangerSeed, 1, claimProtection)
		}
		if got := s.connect(strangerSeed, 1, claimProtection); got.took < admission.ReserveGaps*admission.NetworkGap {
			t.Errorf("a flood of false claims gets a handshake after %v", got.took)
		}
		if s.indebt(1, admission.NetworkGap); s.connect(operatorSeed, 1, claimProtection).took != admission.NetworkGap {
			t.Error("a protected dialer waits for the reserve, although the clients are served sooner")
		}
	})
}

// churn connects and leaves in a loop, and returns the time that one round takes in the end.
func (s *site) churn(seed byte, host int, frames bool) time.Duration {
	const measured = 10
	var began time.Time
	for round := range 2*admission.HandshakeBurst + measured {
		if round == 2*admission.HandshakeBurst {
			began = time.Now()
		}
		got := s.connect(seed, host)
		if frames && got.kind == 0 {
			if _, err := got.conn.tls.Write([]byte{0, 0, 0, 1, 'x'}); err != nil {
				s.t.Fatal(err)
			}
		}
		s.settle()
		got.conn.shut()
		s.settle()
	}
	return time.Since(began) / measured
}

// A key buys no handshakes for connections that do not last, and still fewer if they bring nothing.
func TestWastedHandshakesCostMoreTurns(t *testing.T) {
	for name, c := range map[string]struct {
		seed   byte
		frames bool
		turns  time.Duration
	}{"short but useful": {1, true, 1}, "without a frame": {1, false, 1 + admission.WastedTurns}, "without a key": {strangerSeed, false, 1 + admission.WastedTurns}} {
		withSite(t, 0, func(t *testing.T, s *site) {
			if got := s.churn(c.seed, 1, c.frames); got != c.turns*admission.NetworkGap {
				t.Errorf("%s: a handshake for each %v", name, got)
			}
			if got := s.connect(2, 2); got.kind != 0 || got.took != 0 {
				t.Errorf("%s: another address got %v after %v", name, got.kind, got.took)
			}
		})
	}
}

// Otherwise the retries of refused clients would keep the other clients of their network out.
func TestRefusedClientIsNotCharged(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *site) {
		s.attempts(1, 1, 1, 1)
		if got := s.churn(1, 1, false); got != admission.NetworkGap {
			t.Errorf("a refusal for each %v", got)
		}
	})
}

// A fleet that restarts after a while is no flood, and neither are the many that leave together.
func TestLastingLinksLeaveNoDebt(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		old, _ := s.connectAll(1, 2*admission.HandshakeBurst, oneHost(1))
		young, _ := s.connectAll(2, 2*admission.HandshakeBurst, oneHost(2))
		for _, c := range young {
			c.shut()
		}
		if s.settle(); s.connect(3, 3).took > admission.TotalGap {
			t.Error("one network has run up a debt for all")
		}
		<-time.After(admission.ShortLife)
		for _, c := range old {
			c.shut()
		}
		if s.settle(); s.connect(1, 1).took != 0 {
			t.Error("links that have lasted are charged")
		}
	})
}

func TestRetiredKeyGetsNoRefund(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		if _, took := s.connectAll(retiredSeed, admission.HandshakeBurst+11, oneHost(1)); took != 10*admission.NetworkGap {
			t.Errorf("ten handshakes beyond the burst took %v", took)
		}
	})
}

// The wait for a turn is not deducted from the time for the handshake, at either end.
func TestHandshakeThatHasBegunIsFinished(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		s.indebt(1, admission.MaxHandshakeDebt)
		if s.stall(1, 1); s.started() != 0 {
			t.Fatal("it did not wait")
		}
		if <-time.After(admission.MaxHandshakeDebt + handshakeTimeout - 1); s.started() != 1 {
			t.Error("the server has given up")
		}
	})
	bubble(t, func(t *testing.T, a, b *party, network *pipes) {
		link := dial(a.dialOptions("", b.id.Key()), network.dial)
		defer link.Close()
		raw, _ := network.Accept() // pipes fail only after Close
		<-time.After(admission.HandshakeWait)
		if _, err := b.foreignServer(slowGreeting{raw}, nil); err != nil {
			t.Fatal(err)
		}
		next(t, a.up)
	})
}

// slowGreeting delays the short record that carries the greeting.
type slowGreeting struct{ net.Conn }

func (c slowGreeting) Write(b []byte) (int, error) {
	if len(b) < 32 {
		<-time.After(handshakeTimeout - 1)
	}
	return c.Conn.Write(b)
}

func TestRefusedClientBacksOffFurther(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *site) {
		first := s.connect(1, 1)
		late := s.client(2)
		link := dial(late.dialOptions("", s.key), func(context.Context, string) (net.Conn, error) { return s.open(2), nil })
		defer link.Close()
		late.expectEvent(AtCapacity)
		<-time.After(time.Minute)
		before := s.Load().Refused
		<-time.After(10 * admission.MaxBusyRedial)
		if attempts := s.Load().Refused - before; attempts < 10 || attempts > 20 {
			t.Errorf("%d attempts in %v", attempts, 10*admission.MaxBusyRedial)
		}
		first.conn.shut()
		next(t, late.up)
	})
}

// A connection may be crowded out while its hello is being read.
func TestConnectionThatHasLostItsPlaceGetsNoTurn(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		s.open(1)
		s.settle()
		s.Server.mu.Lock()
		c := s.acceptor.Applicants()[0]
		s.acceptor.Close(c, false, time.Now())
		s.Server.mu.Unlock()
		before := s.Load()
		if _, err := s.greet(&tls.ClientHelloInfo{Conn: c.Socket.wire}); !errors.Is(err, errCrowd) || s.Load() != before {
			t.Errorf("got %v; the load went from %+v to %+v", err, before, s.Load())
		}
		if got := s.connect(1, 1); got.kind != 0 || got.took != 0 {
			t.Errorf("the next connection of the host: %v after %v", got.kind, got.took)
		}
	})
}

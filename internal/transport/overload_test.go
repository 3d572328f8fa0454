package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
)

func TestDelayPacesHandshakes(t *testing.T) {
	const hosts = 11
	for delay, pause := range map[time.Duration]time.Duration{admission.ToleratedDelay: 0, admission.ToleratedDelay + 30*time.Millisecond: 30 * time.Millisecond} {
		for name, hostOf := range map[string]func(int) int{"one address": oneHost(1), "an address each": hostsFrom(1)} {
			withSite(t, 0, func(t *testing.T, s *site) {
				s.delay.Store(int64(delay))
				if made, took := s.connectAll(1, hosts, hostOf); len(made) != hosts || took != (hosts-1)*pause {
					t.Errorf("%s, with a delay of %v: %d connected in %v", name, delay, len(made), took)
				}
			})
		}
	}
}

func claimReturn(c *tls.Config) { c.NextProtos = append(c.NextProtos, returningClaim) }

func TestOnlyNewcomersWaitForAnOverloadedServer(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		s.delay.Store(int64(admission.OverloadDelay))
		s.stall(1, 30)
		if got := s.connect(operatorSeed, 1, claimProtection); got.kind != 0 || got.took != 0 {
			t.Errorf("an operator at that address: %v after %v", got.kind, got.took)
		}
		for range 2 * admission.HandshakeBurst {
			if got := s.connect(1, 1, claimReturn); got.kind != 0 || got.took != 0 {
				t.Fatalf("a returning host at that address: %v after %v", got.kind, got.took)
			}
		}
		if got := s.connect(2, 2); got.kind != 0 || got.took > 2*admission.OverloadDelay {
			t.Errorf("another address: %v after %v", got.kind, got.took)
		}
		s.stall(1, 30)
		if got := s.connect(1, 1); got.kind != TooManyConnections || got.took != admission.HandshakeWait {
			t.Errorf("behind a long queue: %v after %v", got.kind, got.took)
		}
		if load := s.Load(); load.Overloaded == 0 || load.TurnedAway != 0 {
			t.Errorf("the load is %+v", load)
		}
	})
}

func TestProvenNewcomerGetsInAsSoonAsTheOverloadEnds(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		s.connect(1, 1)
		s.delay.Store(int64(admission.OverloadDelay))
		if got := s.connect(1, 1); got.kind != Overloaded || got.took < admission.HandshakeWait {
			t.Errorf("during a lasting overload: %v after %v", got.kind, got.took)
		}
		time.AfterFunc(time.Second, func() { s.delay.Store(0) })
		if got := s.connect(1, 1); got.kind != 0 || got.took > time.Second+admission.Tick {
			t.Errorf("during an overload of a second: %v after %v", got.kind, got.took)
		}
	})
}

func TestKeyThatIsRevokedWhileItWaitsGetsNoLink(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		s.delay.Store(int64(admission.OverloadDelay))
		time.AfterFunc(time.Second, func() {
			s.revoked.Store(true)
			s.delay.Store(0)
		})
		if got := s.connect(1, 1); got.kind != Unwelcome || got.took < time.Second || s.linksOf(1) != 0 {
			t.Errorf("%v after %v", got.kind, got.took)
		}
	})
}

func TestDialerClaimsToReturnUntilItIsRefused(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *site) {
		host := s.client(1)
		var last atomic.Pointer[net.Conn]
		link := dial(host.dialOptions("", s.key), func(context.Context, string) (net.Conn, error) {
			last.Store(new(s.open(1)))
			return *last.Load(), nil
		})
		defer link.Close()
		breakLink := func() {
			<-time.After(admission.MaxRedial)
			_ = (*last.Load()).Close() // the dialer sees that
			next(t, host.down)
			s.settle()
		}
		next(t, host.up)
		s.delay.Store(int64(admission.OverloadDelay))
		breakLink()
		if next(t, host.up); s.Load().Overloaded != 0 {
			t.Errorf("the load is %+v", s.Load())
		}

		breakLink()
		s.connect(2, 2, claimReturn) // it takes the only place
		<-time.After(admission.ReturnTime / 2)
		if load := s.Load(); load.Refused != 1 || load.Overloaded > 6 {
			t.Errorf("the dialer has not backed off as a newcomer: %+v", load)
		}
	})
}

func TestFloodFromManyNetworksDoesNotTakeAllTurnsOfAnOverloadedServer(t *testing.T) {
	const networks, newcomer = 20, 100
	withSite(t, 0, func(t *testing.T, s *site) {
		for host := range networks {
			s.connect(strangerSeed, host)
		}
		s.connect(retiredSeed, 0)
		s.connect(1, newcomer)
		<-time.After(admission.SuspectTime / 2) // their debts are paid
		s.delay.Store(int64(admission.OverloadDelay - time.Millisecond))
		for host := range 4 * networks { // as many new ones make the server forget what it can
			s.standing(hostNetwork(1000 + host))
		}
		for host := 1; host < networks; host++ {
			s.stall(host, 2)
		}
		if got := s.connect(retiredSeed, 0); got.kind != TooManyConnections {
			t.Errorf("an address of the flood: %v after %v", got.kind, got.took)
		}
		for host := range networks {
			s.stall(host, 1)
		}
		for _, host := range []int{newcomer, newcomer + 1} {
			if got := s.connect(1, host); got.kind != 0 || got.took > admission.OverloadDelay {
				t.Errorf("host %d: %v after %v", host, got.kind, got.took)
			}
		}
	})
}

func TestNetworkIsSuspectOnlyWithoutAKeyAndForAWhile(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		suspect := func(host int) bool {
			s.settle()
			_, suspect := s.standing(hostNetwork(host))
			return suspect
		}
		s.connect(1, 1)
		s.delay.Store(int64(admission.OverloadDelay))
		if got := s.connect(1, 2); got.kind != Overloaded || suspect(2) {
			t.Errorf("a host with a key got %v, and suspect is %t", got.kind, suspect(2))
		}
		if s.connect(strangerSeed, 3); !suspect(3) {
			t.Error("a host without a key is not suspect")
		}
		if <-time.After(admission.SuspectTime); suspect(3) {
			t.Error("it stays suspect")
		}
	})
}

func TestOverloadedServerKeepsItsLinksAndAdmitsOnlyLightKeys(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		expect := func(seed byte, want Kind, changes ...func(*tls.Config)) {
			t.Helper()
			if got := s.connect(seed, 99, changes...); got.kind != want {
				t.Errorf("key %d got %v, want %v", seed, got.kind, want)
			}
		}
		for seed := range byte(8) {
			expect(seed+1, 0)
		}
		s.delay.Store(int64(admission.OverloadDelay))
		expect(9, Overloaded) // all keys are equal
		for range admission.OriginShare {
			expect(operatorSeed, 0, claimProtection)
		}
		expect(operatorSeed, Overloaded, claimProtection)

		s.delay.Store(0)
		s.connectAll(1, 20, hostsFrom(1))
		s.delay.Store(int64(time.Minute))
		expect(1, Overloaded)
		expect(9, 0) // key 1 must not keep it out
		expect(9, Overloaded)
		if load := s.Load(); load.Links != 8+admission.OriginShare+20+1 || load.Displaced != 0 || load.Overloaded != 4 {
			t.Errorf("the load is %+v", load)
		}
	})
}

// An overloaded server may not even answer every attempt. The reason stays, and with it the long back-off.
func TestDialerRemembersThatItWasTurnedAway(t *testing.T) {
	var told []Kind
	d := &dialer{ctx: t.Context(), link: &Link{event: func(e Event) { told = append(told, e.Kind) }}}
	d.failed(Overloaded, errOverloaded)
	if d.failed(HandshakeTimeout, errBusy); !d.turnedAway() || len(told) != 1 {
		t.Errorf("after a timeout, the dialer has reported %v", told)
	}
	if d.failed(Unreachable, errBusy); d.turnedAway() {
		t.Error("a server that is down still counts as busy")
	}
}

// A client waits for busy members. It must not wait for ever for those that have hung since.
func TestDialerForgetsAnOldRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &dialer{ctx: t.Context(), link: &Link{event: ignoreEvent}}
		for range 3 {
			d.failed(Overloaded, errOverloaded)
			<-time.After(busyMemory - 1)
			if d.failed(HandshakeTimeout, errBusy); !d.turnedAway() {
				t.Fatal("a recent refusal is forgotten")
			}
		}
		<-time.After(1)
		if d.failed(HandshakeTimeout, errBusy); d.told != HandshakeTimeout {
			t.Errorf("a server that has hung counts as %v", d.told)
		}
	})
}

func TestSlowDialerLearnsWhyItLostItsPlace(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	a, b := newParty(t, 1), newParty(t, 2)
	s := serve(ServerOptions{Identity: b.id, Inbox: b.inbox, MaxLinks: 1, Allow: func(Key) bool { return true }}, listener)
	defer func() { _ = s.Close() }()
	var silent []net.Conn
	for range admission.MinUnproven + 1 {
		c, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = c.Close() }()
		silent = append(silent, c)
	}
	said, err := io.ReadAll(silent[0]) // the oldest loses its place
	if err != nil {
		t.Fatal(err)
	}
	if err := tls.Client(&replayer{said: said}, a.id.clientConfig(b.id.Key())).Handshake(); !isBusyAlert(err) {
		t.Errorf("the server has said %x, which a dialer takes for %v", said, err)
	}
}

// replayer answers whatever is written to it with the same bytes.
type replayer struct {
	recorder
	said []byte
}

func (r *replayer) Read(b []byte) (int, error) { return bytes.NewReader(r.said).Read(b) }

// A returning dialer tries again within a second, which a server that has refused it must be spared.
func TestRefusalEndsADialersClaimToBeReturning(t *testing.T) {
	for kind, want := range map[Kind]admission.Claim{
		AtCapacity: admission.Newcomer, Overloaded: admission.Newcomer, Unwelcome: admission.Newcomer, RefusedKey: admission.Newcomer,
		Unreachable: admission.Returning, HandshakeTimeout: admission.Returning, TooManyConnections: admission.Returning,
	} {
		d, now := &dialer{ctx: t.Context(), link: &Link{event: ignoreEvent}}, time.Now()
		d.redial.Next(now, admission.MaxRedial, false) // it has lost a link that had held
		if d.failed(kind, errBusy); d.redial.Claim(now) != want {
			t.Errorf("after %v, its claim is %v, want %v", kind, d.redial.Claim(now), want)
		}
	}
}

package transport

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/admission"
)

// withScarceSite has descriptors for its reserved connections and a few spare ones.
func withScarceSite(t *testing.T, spare int, test func(*testing.T, *site)) {
	withSite(t, 0, func(t *testing.T, s *site) {
		defer s.budget.Hold(s.budget.Unreserved() - spare)()
		test(t, s)
	})
}

func TestKeysShareScarceDescriptors(t *testing.T) {
	withScarceSite(t, 8, func(_ *testing.T, s *site) {
		s.attempts(10, 1, 45, 40)
		s.attempts(11, 1, 25, 20)
		defer s.budget.Hold(6)()
		s.attempts(10, 1, 0, 17)
		s.attempts(11, 1, 0, 17)
	})
}

func TestProtectedKeyGetsIntoAFullServer(t *testing.T) {
	withScarceSite(t, 0, func(_ *testing.T, s *site) {
		for seed := range byte(reservedLinks) {
			s.attempts(10+seed, 1, 1, 1)
		}
		s.attempts(100, 1, 1, 0)
		s.attempts(operatorSeed, 1, 2*admission.OriginShare, admission.OriginShare)
		s.attempts(101, 1, 1, 0)
	})
}

func TestProtectedKeyGetsNoMoreThanItsShareOfFurtherLinks(t *testing.T) {
	withScarceSite(t, 0, func(_ *testing.T, s *site) {
		s.attempts(operatorSeed, 1, reservedLinks, reservedLinks)
		s.attempts(10, 1, reservedLinks, reservedLinks/2)
	})
}

func TestSilentConnectionsTakeNoDescriptorFromKeys(t *testing.T) {
	withScarceSite(t, 8, func(t *testing.T, s *site) {
		s.attempts(10, 1, 36, 36)
		for range 100 {
			s.open(1)
		}
		s.attempts(10, 1, 0, 36)
		if got := len(s.acceptor.Applicants()); got != reservedUnproven+4 {
			t.Errorf("%d silent connections are open", got)
		}
		s.attempts(10, 1, 5, 40)
	})
}

// A crashed host leaves connections behind, which must not keep it out when it returns.
func TestProtectedKeyReplacesItsOwnConnection(t *testing.T) {
	withScarceSite(t, 0, func(t *testing.T, s *site) {
		oldest := s.connect(operatorSeed, 1).conn
		s.attempts(operatorSeed, 1, reservedLinks-1, reservedLinks)
		if got := s.connect(operatorSeed, 1); got.kind != 0 {
			t.Error(got.kind)
		}
		if _, err := oldest.tls.Read(make([]byte, 1)); err == nil || s.linksOf(operatorSeed) != reservedLinks {
			t.Error("the oldest connection is still open")
		}
	})
}

// A fleet has most of a server, and another key opens connections without end.
func TestConnectionsOfOneKeyAreBounded(t *testing.T) {
	const room, fleet = 200, 130
	withSite(t, room, func(t *testing.T, s *site) {
		s.attempts(1, 1, fleet, fleet)
		s.attempts(2, 2, room, room-fleet)
		if want := (Load{Links: room, MaxLinks: room, Refused: fleet}); s.Load() != want {
			t.Errorf("%+v, want %+v", s.Load(), want)
		}
		s.attempts(1, 3, 2*admission.OriginShare, fleet+admission.OriginShare) // a new host of the fleet
		s.attempts(3, 4, 1, 1)
		s.attempts(2, 2, 5, room-fleet-admission.OriginShare-1)
		if got := s.Load().Displaced; got != admission.OriginShare+1 {
			t.Errorf("%d links were displaced", got)
		}
	})
}

// One party may have thousands of addresses, and each is within the share of a network.
func TestManyAddressesDoNotOutweighTheShareOfAKey(t *testing.T) {
	const room = 2*admission.MinKeyShare + 2
	withSite(t, room, func(_ *testing.T, s *site) {
		s.attempts(1, 1, admission.MinKeyShare/2, admission.MinKeyShare/2)
		s.connectAll(2, room, hostsFrom(2))
		s.attempts(1, 1, 0, admission.MinKeyShare/2)
		s.attempts(1, 1, admission.MinKeyShare, admission.MinKeyShare)
	})
}

func TestOperatorDisplacesNobodyFromAFullServer(t *testing.T) {
	const room = 2 * admission.MinKeyShare
	withSite(t, room, func(t *testing.T, s *site) {
		s.attempts(1, 1, room+1, room)
		s.attempts(operatorSeed, 1, admission.OriginShare, admission.OriginShare)
		if s.attempts(1, 1, 1, room); s.Load().Displaced != 0 {
			t.Errorf("%+v", s.Load())
		}
	})
}

func TestRetiredKeyYieldsToEverybody(t *testing.T) {
	withSite(t, 2*admission.MinKeyShare, func(_ *testing.T, s *site) {
		s.attempts(retiredSeed, 1, 2, 2)
		s.attempts(1, 2, 2*admission.MinKeyShare, 2*admission.MinKeyShare)
		s.attempts(retiredSeed, 1, 1, 0)
	})
}

func TestOnlyKeysWithFewLinksGetExtraOnes(t *testing.T) {
	const room, extra = 70, admission.MinKeyShare + 2
	withExtraLinks(t, room, extra, func(t *testing.T, s *site) {
		s.attempts(1, 1, room+1, room)
		s.attempts(retiredSeed, 2, 1, 0)
		s.attempts(2, 3, admission.MinKeyShare+1, admission.MinKeyShare)
		if got := s.Load(); got.Displaced != 0 {
			t.Errorf("a key has displaced links within its share: %+v", got)
		}
		s.attempts(3, 4, 3, 3) // the third finds no extra link, and displaces one
		s.attempts(operatorSeed, 5, 1, 1)
		if got := s.Load(); got.Links != room+extra+1 || got.Displaced != 1 {
			t.Errorf("%+v", got)
		}
	})
}

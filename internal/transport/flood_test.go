package transport

import (
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
)

// All other connections have sent a hello, so a newcomer is the only silent one for a moment.
func TestFloodIsAcceptedInBatchesThatSpareNewcomers(t *testing.T) {
	withSite(t, admission.MinUnproven, func(t *testing.T, s *site) {
		s.stall(1, admission.MinUnproven)
		began, newcomer := time.Now(), s.open(1)
		for range admission.FloodBatch - 1 {
			s.open(1)
		}
		s.settle() // the last of the batch is counted before the newcomer frees a place
		if _, err := s.client(1).foreignClient(newcomer, s.key, claimProtection); err != nil || time.Since(began) != 0 {
			t.Fatalf("the newcomer got %v after %v", err, time.Since(began))
		}
		s.open(1)
		if took := time.Since(began); took != admission.FloodBatch*admission.CrowdPause {
			t.Errorf("the next batch began after %v", took)
		}
	})
}

// A fleet that starts together can be larger than the server's room for unproven connections.
func TestConnectionThatLosesItsPlaceIsToldWhy(t *testing.T) {
	withSite(t, admission.MinUnproven, func(t *testing.T, s *site) {
		s.indebt(1, time.Hour)
		results := make(chan Kind, admission.MinUnproven+1)
		for range admission.MinUnproven + 1 {
			go func() { results <- s.connect(1, 1).kind }()
			s.settle()
		}
		if len(results) != 1 || <-results != TooManyConnections || s.Load().Waiting != admission.MinUnproven {
			t.Fatalf("%d more were turned away; %+v", len(results), s.Load())
		}
		if got := s.connect(2, 2); got.kind != 0 || got.took != 0 {
			t.Errorf("another address got %+v", got)
		}
	})
}

func TestUnprovenConnectionsHaveTheRoomThatLinksLeave(t *testing.T) {
	const links, left = 5, admission.MinUnproven + 5
	withSite(t, links+left, func(t *testing.T, s *site) {
		s.attempts(1, 1, links, links)
		for range links + left {
			s.open(2)
		}
		if s.attempts(1, 1, 0, links); len(s.acceptor.Applicants()) != left {
			t.Errorf("%d unproven connections are open, want %d", len(s.acceptor.Applicants()), left)
		}
	})
}

package node

import (
	"testing"
	"time"

	"github.com/tagma-db/tagma/transport"
)

// A client that is alone may have as much under way as it likes; beside another it is
// over its quota soon, until that is answered.
func TestClientsShare(t *testing.T) {
	s, now := newScheduler(nil), time.Now()
	heavy, light := transport.Key{1}, transport.Key{2}
	over := func(want bool, why string) {
		t.Helper()
		if got := s.overQuota(heavy, now); got != want || s.overQuota(light, now) {
			t.Fatalf("over: %v, %v, %s", got, s.overQuota(light, now), why)
		}
	}
	if !s.begin(heavy, requestID{number: 1}, quotaBytes, now) || s.begin(heavy, requestID{number: 1}, quotaBytes, now) {
		t.Fatal("a request counts never, or twice")
	}
	over(false, "alone")
	s.begin(light, requestID{number: 1}, 1, now)
	over(true, "beside another")
	s.begin(heavy, requestID{number: 2}, 1, now)
	s.end(heavy, requestID{number: 3}, true, now)
	over(true, "after an answer to nothing")
	s.end(heavy, requestID{number: 1}, true, now.Add(time.Millisecond))
	over(false, "after an answer")
	s.begin(heavy, requestID{number: 4}, quotaBytes, now)
	s.latency = 2 * quotaLatency
	over(false, "where answers take long")
	s.latency = 0
	now = now.Add(competeFor)
	over(true, "beside another of late")
	s.begin(light, requestID{number: 2}, 1, now.Add(2*quotaExpiry))
	now = now.Add(2 * quotaExpiry)
	over(false, "after long without an answer")
	for number := range uint64(3 * maxInFlight) {
		s.begin(heavy, requestID{number: number}, 1, now)
	}
	if x := s.inFlight[heavy]; len(x.requests) > maxInFlight || x.size != len(x.requests) {
		t.Fatalf("%d requests are told apart, of %d bytes", len(x.requests), x.size)
	}
}

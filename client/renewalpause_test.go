package client

import (
	"testing"
	"time"
)

func TestLeaseOutlivesRenewalsThatTakeAlmostHalfOfItsTTL(t *testing.T) {
	const ttl = 15 * time.Second
	for _, took := range []time.Duration{0, time.Second, 5 * time.Second, 7 * time.Second} {
		pause := renewalPause(ttl, took, ttl-took)
		if pause < tick || took+pause < ttl/3 || took+pause+took >= ttl {
			t.Errorf("after a renewal that took %v, the pause is %v", took, pause)
		}
	}
}

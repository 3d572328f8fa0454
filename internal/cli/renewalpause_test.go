package cli

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestKeepAliveOutlivesRenewalsThatTakeAlmostHalfOfTheTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 15 * time.Second
		for _, took := range []time.Duration{0, time.Second, 5 * time.Second, 7 * time.Second} {
			asked := time.Now().Add(-took)
			if pause := max(renewalPause(ttl, asked, asked.Add(ttl)), 0); took+pause < ttl/3 || took+pause+took >= ttl {
				t.Errorf("after a renewal that took %v, the pause is %v", took, pause)
			}
		}
	})
}

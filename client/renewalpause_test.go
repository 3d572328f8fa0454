package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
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

func TestSlowRenewalsStillBeginThreeTimesInATTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, protocol.Newest)
		c := m.client(firstKey, 100)
		lease, err := c.Grant(t.Context(), leaseTTL)
		m.must(err)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		began, renewals := time.Now(), 0
		m.before = func(string, kv.Op) {
			if want := time.Duration(renewals) * leaseTTL * time.Second / 3; time.Since(began) != want {
				t.Errorf("renewal %d begins after %v, want %v", renewals, time.Since(began), want)
			}
			if renewals++; renewals == 3 {
				stop()
			} else {
				<-time.After(2 * time.Second)
			}
		}
		m.must(c.Keep(ctx, lease.ID))
	})
}

package kv_test

import (
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

const day = 86_400_000

// leaseEnd returns the end of a lease as TimeToLive reports it, or 0 if it has expired.
func (g *guarded) leaseEnd(id int64) int64 {
	if r := g.do("", kv.TimeToLive{ID: id}); r.Code == kv.CodeOK {
		return g.now + r.Reply.(kv.LeaseReply).Left
	}
	return 0
}

// stopFor lets the group have no quorum, while a short lease is about to expire, as one always is in a time series.
func (g *guarded) stopFor(millis int64) {
	g.must("", kv.Grant{ID: g.now, TTL: 5})
	g.now += millis
	g.runUntil(g.now)
}

func TestOutageExtendsALeaseOnlyToAGracePeriod(t *testing.T) {
	const start = 29 * day
	for name, c := range map[string]struct {
		ttl, age, outage int64 // seconds, and then milliseconds
		before           func(*guarded)
		want             int64 // after start
	}{
		"day 29 of 30":               {30 * 86_400, 29*day - 1000, 6000, nil, day + 1000},
		"the same, in a long outage": {30 * 86_400, 29*day - 1000, 3_600_000, nil, day + 1000},
		"a long lease that was due":  {3600, 3_598_000, 6000, nil, 6000 + 60_000},
		"a short lease":              {10, 1000, 6000, nil, 6000 + 12_000},
		"the same, in a long one":    {10, 1000, 11_000, nil, 11_000 + 60_000},
		"under version 6":            {3600, 1000, 6000, func(g *guarded) { g.protocol = protocol.V6 }, 6000 + 3_602_000},
	} {
		g := &guarded{T: t, rows: &memRows{}, now: start - c.age, protocol: protocol.Newest}
		if c.before != nil {
			c.before(g)
		}
		g.must("", kv.Grant{ID: 1, TTL: c.ttl})
		g.runUntil(start)
		g.stopFor(c.outage)
		if got := g.leaseEnd(1) - start; got != c.want {
			t.Errorf("%s: the lease ends after %d ms, want %d", name, got, c.want)
		}
		g.runUntil(start + c.want - 1)
		alive := g.leaseEnd(1) != 0
		if g.runUntil(start + c.want); !alive || g.leaseEnd(1) != 0 {
			t.Errorf("%s: the lease does not end at the time that was reported", name)
		}
	}
}

func TestRecoveryRestartsEveryTTLOnce(t *testing.T) {
	for name, c := range map[string]struct {
		before   func(*guarded)
		recovery int64 // milliseconds
	}{
		"a long recovery":              {func(*guarded) {}, day},
		"one that ends before a check": {func(*guarded) {}, 1000},
		"the record of checks is lost": {func(g *guarded) { g.rows.Delete([]byte{7}) }, day},
		"an extended lease": {func(g *guarded) {
			g.runUntil(g.now + 3_598_000)
			g.stopFor(6000)
		}, 1000},
		"a lease that is owed its extension": {func(g *guarded) {
			for id := range int64(4) { // the grant below extends only two of these
				g.must("", kv.Grant{ID: 2 + id, TTL: 3599})
			}
			g.runUntil(g.now + 3_598_000)
			g.now += 6000
			g.must("", kv.Grant{ID: 100, TTL: 60})
		}, 1000},
	} {
		g := &guarded{T: t, rows: &memRows{}, now: day, protocol: protocol.Newest}
		g.must("", kv.Grant{ID: 1, TTL: 3600})
		c.before(g)
		kv.Machine{}.RestartLeases(protocolRows{g.rows, g.protocol})
		g.now += c.recovery
		if g.runUntil(g.now); g.leaseEnd(1) != g.now+3_602_000 {
			t.Errorf("%s: after a recovery, the lease has %d ms", name, g.leaseEnd(1)-g.now)
		}
		g.must("", kv.KeepAlive{ID: 1})
		want := g.leaseEnd(1)
		g.runUntil(g.now + 1000)
		if g.stopFor(6000); g.leaseEnd(1) != want {
			t.Errorf("%s: a later outage has moved its end by %d ms", name, g.leaseEnd(1)-want)
		}
	}
}

// The lease has had its one extension, and ends in a second outage. Expire has not removed it yet.
func TestRecoveryRevivesNoLeaseThatWasReportedAsExpired(t *testing.T) {
	g := &guarded{T: t, rows: &memRows{}, now: day, protocol: protocol.Newest}
	g.must("", kv.Grant{ID: 1, TTL: 10})
	g.must("", kv.Put{Key: []byte("lock"), Lease: 1})
	g.runUntil(g.now + 8000)
	g.stopFor(6000)
	g.now += 30_000
	g.must("", kv.Grant{ID: 2, TTL: 60}) // it records the outage
	if end := g.leaseEnd(1); end != 0 {
		t.Fatalf("before the recovery, the lease ends at %d", end)
	}
	kv.Machine{}.RestartLeases(protocolRows{g.rows, g.protocol})
	if g.runUntil(g.now + 1000); g.leaseEnd(1) != 0 {
		t.Error("the lease has come back")
	}
}

// Outages of any length, the upgrade and recoveries follow each other, and Expire often has no time to extend all leases between them.
func TestNoLeaseEndsBeforeATimeThatWasReported(t *testing.T) {
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 7))
		g := &guarded{T: t, rows: &memRows{}, now: day, protocol: protocol.V6 + random.IntN(2)}
		ttls, reported := []int64{2, 5, 30, 100, 3600}, map[int64]int64{}
		for step := range int64(40) {
			switch id := 1 + random.Int64N(8); random.IntN(8) {
			case 0:
				g.protocol = protocol.Newest
			case 1:
				kv.Machine{}.RestartLeases(protocolRows{g.rows, g.protocol})
			case 2, 3:
				g.do("", kv.Grant{ID: id, TTL: ttls[random.IntN(len(ttls))]})
				g.do("", kv.KeepAlive{ID: id})
				reported[id] = g.leaseEnd(id)
			case 4:
				g.runUntil(g.now + random.Int64N(20_000))
			default:
				g.now += []int64{5500, 8000, 12_000, 90_000}[random.IntN(4)]
				g.do("", kv.Grant{ID: 100 + step, TTL: 5}) // it records the outage, and extends at most two leases
			}
			for id := int64(1); id <= 8; id++ {
				end := g.leaseEnd(id)
				if end < reported[id] && g.now < reported[id] {
					t.Fatalf("seed %d, step %d: lease %d was to end at %d, and now ends at %d", seed, step, id, reported[id], end)
				}
				reported[id] = end
			}
		}
	}
}

// The second outage begins before Expire has extended the lease, so the first moves to a row of its own.
func TestSecondOutageDoesNotLengthenAnExtensionThatIsOwed(t *testing.T) {
	const leases = 10 // more than two grants extend
	g := &guarded{T: t, rows: &memRows{}, now: day, protocol: protocol.Newest}
	for id := range int64(leases) {
		g.must("", kv.Grant{ID: 1 + id, TTL: 3600})
	}
	g.runUntil(g.now + 3_598_000)
	want := g.now + 6000 + 60_000
	for outage := range int64(2) {
		g.now += 6000
		g.must("", kv.Grant{ID: 100 + outage, TTL: 5})
		if got := g.leaseEnd(leases); got != want {
			t.Errorf("after outage %d, the lease ends %d ms late", 1+outage, got-want)
		}
	}
}

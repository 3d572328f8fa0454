package kv_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

func (g *guarded) countKeys() int64 {
	return g.do("", kv.Range{Interval: everything, CountOnly: true}).Reply.(kv.RangeReply).Count
}

// oneSlotAt runs a single slot after a stall, which handles at most 64 leases.
func (g *guarded) oneSlotAt(now int64) {
	g.now = now
	kv.Machine{}.Expire(protocolRows{g.rows, g.protocol}, now)
}

func TestLaterOutagesKeepTheOwedExtension(t *testing.T) {
	const leases, end = 1000, 92_000 // one TTL and 2 s after the first outage
	for _, c := range []struct {
		protocol int
		stalls   []int64
		want     int64
	}{
		{protocol.V3, []int64{65_000}, leases},
		{protocol.V3, []int64{65_000, 70_000, 75_000, 80_000, 85_000}, leases},
		{2, []int64{65_000}, 64}, // a replicated result of a released version
	} {
		g := &guarded{T: t, rows: &memRows{}, now: 1000, protocol: c.protocol}
		for id := int64(1); id <= leases; id++ {
			g.must("", kv.Grant{ID: id, TTL: 30}, kv.Put{Key: fmt.Append(nil, id), Lease: id})
		}
		g.runUntil(2000)
		g.oneSlotAt(60_000)
		for _, now := range c.stalls {
			g.oneSlotAt(now)
		}
		if g.runUntil(end - 1); g.countKeys() != c.want {
			t.Errorf("protocol %d, stalls until %v: %d keys remain, want %d", c.protocol, c.stalls, g.countKeys(), c.want)
		}
		if g.runUntil(end); g.countKeys() != 0 {
			t.Errorf("protocol %d, stalls until %v: %d leases were extended twice", c.protocol, c.stalls, g.countKeys())
		}
		g.rows.Scan([]byte{7, 0}, []byte{8}, func(key, _ []byte) bool {
			t.Errorf("the row %x of an outage outlives all leases", key)
			return true
		})
	}
}

// These leases end at the very moment at which the second outage begins.
func TestLeasesOnTheBorderOfTwoOutagesAreExtended(t *testing.T) {
	const leases = 300
	g := &guarded{T: t, rows: &memRows{}, now: 1000, protocol: protocol.Newest}
	for id := int64(1); id <= leases; id++ {
		g.must("", kv.Grant{ID: id, TTL: 30}, kv.Put{Key: fmt.Append(nil, id), Lease: id})
	}
	g.runUntil(2000)
	g.oneSlotAt(31_000)
	g.oneSlotAt(40_000)
	g.oneSlotAt(40_001)
	if g.runUntil(60_000); g.countKeys() != leases {
		t.Errorf("%d of %d keys remain", g.countKeys(), leases)
	}
}

// Under any pattern of stalls, a lease lives as long as TimeToLive has said since its last
// keep-alive, and never returns once it was reported as expired.
func TestLeasesNeverEndEarly(t *testing.T) {
	const leases = 300
	for seed := range uint64(10) {
		g, random := &guarded{T: t, rows: &memRows{}, now: 1000, protocol: protocol.Newest}, rand.New(rand.NewPCG(seed, 0))
		promised, expired := map[int64]int64{}, map[int64]bool{}
		for id := int64(1); id <= leases; id++ {
			if g.must("", kv.Grant{ID: id, TTL: 2 + random.Int64N(40)}); id%2 == 0 {
				g.must("", kv.Put{Key: fmt.Append(nil, id), Lease: id})
			}
		}
		for range 20 {
			switch random.IntN(4) {
			case 0:
				g.runUntil(g.now + random.Int64N(3000))
			case 1:
				g.oneSlotAt(g.now + random.Int64N(60_000))
			default:
				g.oneSlotAt(g.now + random.Int64N(8000))
			}
			for id := int64(1); id <= leases; id++ {
				reply, alive := g.do("", kv.TimeToLive{ID: id}).Reply.(kv.LeaseReply)
				if alive && expired[id] || !alive && g.now < promised[id] {
					t.Fatalf("seed %d at %d ms: lease %d is alive: %t; it had expired: %t, and was promised until %d", seed, g.now, id, alive, expired[id], promised[id])
				}
				if expired[id] = !alive; alive {
					promised[id] = max(promised[id], g.now+reply.Left)
				}
				if alive && random.IntN(10) == 0 {
					promised[id] = g.now + g.do("", kv.KeepAlive{ID: id}).Reply.(kv.LeaseReply).Left
				}
			}
		}
	}
}

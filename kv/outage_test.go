package kv_test

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/kv"
)

// protocolRows tells Due and Expire the protocol version.
type protocolRows struct {
	*memRows
	protocol int
}

func (r protocolRows) Protocol() int { return r.protocol }

// runUntil calls Expire whenever it is due, as a group with a quorum does.
func (g *guarded) runUntil(end int64) {
	m, rows := kv.Machine{}, protocolRows{g.rows, g.protocol}
	for due := m.Due(rows); due != 0 && due <= end; due = m.Due(rows) {
		g.now = max(g.now, due)
		m.Expire(rows, g.now)
	}
	g.now = end
}

func (g *guarded) want(code kv.Code, op kv.Op) {
	g.Helper()
	if got := g.do("", op).Code; got != code {
		g.Fatalf("at %d ms, %+v: got %q, want %q", g.now, op, got, code)
	}
}

func TestLeasesInOutages(t *testing.T) {
	const leases = 200 // more than one call of Expire handles
	for _, c := range []struct {
		name     string
		protocol int
		outages  [][2]int64
		end      int64 // of leases of 10 s granted at 1000
	}{
		{"none", 2, nil, 11_000},
		{"view change", 2, [][2]int64{{3000, 6000}}, 11_000},
		{"longer than the TTL", 2, [][2]int64{{1000, 13_000}}, 25_000},
		{"ends just before expiry", 2, [][2]int64{{2000, 10_990}}, 22_990},
		{"starts just before expiry", 2, [][2]int64{{10_990, 60_000}}, 72_000},
		{"repeated stalls extend once", 2, [][2]int64{{1000, 13_000}, {14_000, 24_000}}, 25_000},
		{"protocol 1", 1, [][2]int64{{2000, 10_990}}, 11_000},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := &guarded{T: t, rows: &memRows{}, now: 1000, protocol: c.protocol}
			for id := int64(1); id <= leases; id += 2 { // every other lease has no keys
				g.must("", kv.Grant{ID: id, TTL: 10}, kv.Grant{ID: id + 1, TTL: 10}, kv.Put{Key: fmt.Append(nil, id), Lease: id})
			}
			wantAlive := func(want int) {
				t.Helper()
				ids := g.do("", kv.Leases{}).Reply.(kv.LeasesReply).IDs
				keys := g.do("", kv.Range{Interval: everything}).Reply.(kv.RangeReply).KVs
				if len(ids) != want || len(keys) != want/2 {
					t.Fatalf("at %d ms: %d leases and %d keys, want %d leases", g.now, len(ids), len(keys), want)
				}
			}
			for _, outage := range c.outages {
				g.runUntil(outage[0])
				g.now = outage[1]
				wantAlive(leases) // even before Expire gets to this keyspace
			}
			g.runUntil(c.end - 1)
			wantAlive(leases)
			g.runUntil(c.end)
			wantAlive(0)
			if due := (kv.Machine{}).Due(protocolRows{g.rows, c.protocol}); due != 0 {
				t.Errorf("Expire is due at %d without leases", due)
			}
		})
	}
}

func TestKeepAliveEarnsAnotherExtension(t *testing.T) {
	g := &guarded{T: t, rows: &memRows{}, now: 1000, protocol: 2}
	g.must("", kv.Grant{ID: 1, TTL: 10}, kv.Grant{ID: 2, TTL: 10})
	for range 3 {
		g.now += 60_000
		g.runUntil(g.now)
		g.must("", kv.KeepAlive{ID: 1})
	}
	g.want(kv.CodeLeaseNotFound, kv.KeepAlive{ID: 2})
}

func TestExpiredLeasesStayExpired(t *testing.T) {
	const leases = 200
	g := &guarded{T: t, rows: &memRows{}, now: 1000, protocol: 1}
	for id := range int64(leases) {
		g.must("", kv.Grant{ID: id + 1, TTL: 2})
	}
	g.runUntil(60_000) // protocol 1 leaves their rows behind
	g.protocol = 2
	g.want(kv.CodeLeaseNotFound, kv.KeepAlive{ID: leases})
	g.must("", kv.Grant{ID: leases + 1, TTL: 2})
	g.now += 60_000
	g.must("", kv.KeepAlive{ID: leases + 1})
	g.want(kv.CodeLeaseNotFound, kv.KeepAlive{ID: leases})
}

package dynamo_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// meter is the memory budget of one request.
type meter struct {
	mu         sync.Mutex
	left, most int // bytes that remain, and the most that were asked for at once
}

func (m *meter) Reserve(bytes int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.most = max(m.most, bytes)
	if bytes > m.left {
		return apierr.New(apierr.Throttling, "no memory")
	}
	m.left -= bytes
	return nil
}

// farGateway is one round trip of farAway from its cluster.
type farGateway struct{ *gateway }

const farAway = 200 * time.Millisecond

func startNearAndFar(t *testing.T, network *bubble.Network) (*gateway, farGateway) {
	genesis := testcluster.Genesis(4)
	genesis.Clients = make([]string, 2)
	cluster, _ := bubble.Create(t, network, genesis)
	for id := range genesis.Nodes {
		cluster.Start(id, node.Options{})
	}
	w, o, host := newWorld(t, cluster), cluster.Options, network.NewHost()
	o.Key = cluster.Key("client-1")
	host.Own(o.Key)
	network.Impair(host, nil, bubble.Path{Delay: farAway / 2})
	return w.gateway(), farGateway{w.gatewayFor(o)}
}

// query reads red items within a memory budget, and counts the round trips that this takes.
func (g farGateway) query(limit int, budget *meter) (a answer, roundTrips int) {
	r := g.request("Query", fmt.Sprintf(`{"TableName": "items", "Limit": %d, "ProjectionExpression": "absent"%s}`, limit, redItems), time.Now())
	began := time.Now()
	a = g.send(r.WithContext(memory.WithMeter(r.Context(), budget)))
	return a, int(time.Since(began) / farAway)
}

func (g farGateway) expectRoundTrips(want, items, budget int) {
	g.Helper()
	if a, got := g.query(items, &meter{left: budget}); got != want || a.ScannedCount != items {
		g.Errorf("a query of %d items with %d bytes of memory takes %d round trips, want %d: %s", items, budget, got, want, a.Raw)
	}
}

func TestQueryOfAnIndexTakesTwoRoundTrips(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		near, far := startNearAndFar(t, network)
		near.create(2, true)
		near.fill("a", 100, 1000)
		far.get("missing") // it opens the table

		const plenty = 64 << 20
		far.expectRoundTrips(3, 100, plenty) // it does not know yet how long the items are
		for _, items := range []int{1, 16, 17, 100} {
			far.expectRoundTrips(2, items, plenty)
		}
		far.expectRoundTrips(1+96/16, 96, 48<<10) // without the memory for a large wave

		near.fill("a", 24, 100<<10) // they are now far longer than the other gateway expects
		budget := &meter{left: 512 << 10}
		if a, _ := far.query(100, budget); a.Code != "ThrottlingException" || budget.most > kv.MaxPayload {
			t.Errorf("a query has taken %d bytes before it reserved them, and got %s", budget.most, a.Raw)
		}
		budget = &meter{left: plenty}
		if a, _ := far.query(100, budget); a.Code != "" || budget.most < 1<<20 || budget.most > 2<<20 {
			t.Errorf("a query has reserved %d bytes for a wave of long items, and got %s", budget.most, a.Raw)
		}
	})
}

// The first write to a shard finds no fence, which looks like a lost race. Setting it and starting again take up to
// 10 round trips in all, and a wait behind its own place would add 10.
func TestWriteDoesNotWaitBehindItselfToSetAFence(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		near, far := startNearAndFar(t, network)
		near.create(8, true)
		far.get("a") // it opens the table
		for i := range 8 {
			began := time.Now()
			far.put(fmt.Sprint("a", i), "red")
			if roundTrips := time.Since(began) / farAway; roundTrips > 10 {
				t.Errorf("put %d takes %d round trips", i, roundTrips)
			}
		}
	})
}

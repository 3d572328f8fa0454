package client

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

const (
	pingInterval = 2 * time.Second
	ownerRefresh = time.Second      // after which verified reads check the route in the background
	ownerExpiry  = 10 * time.Second // after which they wait for that check
)

// distance ranks a node as a source of proofs. Times count from router.began.
type distance struct {
	roundTrip  atomic.Int64 // 0: unknown
	nextPing   atomic.Int64
	avoidUntil atomic.Int64
}

// ownerCheck says when verified reads must next check the route. Times count from router.began.
type ownerCheck struct{ refreshAt, expiresAt atomic.Int64 }

func (r *router) after(d time.Duration) int64 { return int64(time.Since(r.began) + d) }

// claim reports to one caller per interval that a periodic job is due.
func (r *router) claim(next *atomic.Int64, interval time.Duration) bool {
	due := next.Load()
	return r.after(0) >= due && next.CompareAndSwap(due, r.after(interval))
}

// checkOwner keeps the route confirmed by other nodes. Otherwise a faulty member of a
// former owner could serve its last checkpoint for ever.
func (c *Client) checkOwner(ctx context.Context, force bool) {
	check := func(ctx context.Context) {
		c.routing.Lock()
		c.table.HasDirectory = c.table.HasDirectory || c.genesis.Protocol > protocol.Oldest
		c.routing.Unlock()
		if c.settle(ctx); ctx.Err() == nil {
			c.owner.expiresAt.Store(c.after(ownerExpiry))
		}
	}
	if due := c.claim(&c.owner.refreshAt, ownerRefresh); force || c.after(0) >= c.owner.expiresAt.Load() {
		check(ctx)
	} else if due {
		go check(context.Background())
	}
}

// stillOwner reports whether the route leads to a group whose proof has just verified.
// On an upgraded cluster, that proof may be the first sign that there are routes to check.
func (c *Client) stillOwner(ctx context.Context, group uint64) bool {
	c.routing.Lock()
	defer c.routing.Unlock()
	if !c.table.HasDirectory {
		c.table.HasDirectory = true
		c.routing.Unlock()
		c.settle(ctx)
		c.routing.Lock()
	}
	return c.path.Known() && c.path.Group().Config.Group == group
}

// nearest returns the connected seats by round-trip time. Those that failed recently come
// after the others, and suspects last.
func (c *Client) nearest(ctx context.Context, m *members) (seats []int) {
	answered, pinged, measured := make(chan struct{}, 1), false, false
	for seat, p := range m.peers {
		if !p.Connected() || len(c.coordinators) > 0 && !slices.Contains(c.coordinators, m.ids[seat]) {
			continue
		}
		seats, measured = append(seats, seat), measured || p.distance.roundTrip.Load() > 0
		if c.claim(&p.distance.nextPing, pingInterval) {
			pinged = true
			go func() { c.ping(p); tell(answered) }()
		}
	}
	if pinged && !measured {
		select {
		case <-answered:
		case <-time.After(settleTime):
		case <-ctx.Done():
		}
	}
	c.routing.Lock()
	defer c.routing.Unlock()
	rank := make([]time.Duration, len(m.peers))
	for seat, p := range m.peers {
		if rank[seat] = cmp.Or(time.Duration(p.distance.roundTrip.Load()), time.Hour); c.suspects[p.key] {
			rank[seat] += 4 * time.Hour
		} else if c.after(0) < p.distance.avoidUntil.Load() {
			rank[seat] += 2 * time.Hour
		}
	}
	slices.SortStableFunc(seats, func(a, b int) int { return cmp.Compare(rank[a], rank[b]) })
	return seats
}

// ping measures a round trip. The estimate rises slowly, so that one delay changes little.
func (c *Client) ping(p *peer) {
	began := time.Now()
	_, err := c.exchange(context.Background(), p.Link, 0, &control.Hello{Probe: true})
	took := int64(max(time.Since(began), 1))
	if old := p.distance.roundTrip.Load(); err != nil {
		took = 0
	} else if old > 0 {
		took = min(took, (3*old+took)/4)
	}
	p.distance.roundTrip.Store(took)
}

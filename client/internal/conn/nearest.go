package conn

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

const (
	pingInterval = 2 * time.Second
	ownerRefresh = time.Second      // after which verified reads check the route in the background
	ownerExpiry  = 10 * time.Second // after which they wait for that check
)

// distance ranks a node as a source of proofs and of reads. Times count from Router.began.
type distance struct {
	roundTrip  atomic.Int64 // 0: unknown
	nextPing   atomic.Int64
	avoidUntil atomic.Int64
	pace       flow.Pace // of its proofs; guarded by Router.routing
}

// ownerCheck says when verified reads must next check the route. Times count from Router.began.
type ownerCheck struct{ refreshAt, expiresAt atomic.Int64 }

// claim reports to one caller per interval that a periodic job is due.
func (r *Router) claim(next *atomic.Int64, interval time.Duration) bool {
	due := next.Load()
	return r.After(0) >= due && next.CompareAndSwap(due, r.After(interval))
}

// CheckOwner keeps the route confirmed by other nodes. Otherwise a faulty member of a
// former owner could serve its last checkpoint for ever.
func (s *Keyspace) CheckOwner(ctx context.Context, force bool) {
	check := func(ctx context.Context) {
		if s.Settle(ctx); ctx.Err() == nil {
			s.owner.expiresAt.Store(s.Router.After(ownerExpiry))
		}
	}
	if due := s.Router.claim(&s.owner.refreshAt, ownerRefresh); force || s.Router.After(0) >= s.owner.expiresAt.Load() {
		check(ctx)
	} else if due {
		go check(context.Background())
	}
}

// StillOwner reports whether the route leads to a group whose proof has just verified.
func (s *Keyspace) StillOwner(group uint64) bool {
	s.Router.routing.Lock()
	defer s.Router.routing.Unlock()
	return s.path.Known() && s.path.Group().Config.Group == group
}

// Nearest returns the connected seats by round-trip time. Those that failed recently come
// after the others, and suspects last.
func (s *Keyspace) Nearest(ctx context.Context, m *Members) (seats []int) {
	answered, pinged, measured := make(chan struct{}, 1), false, false
	for seat, p := range m.Peers {
		if !p.Connected() || len(s.Router.coordinators) > 0 && !slices.Contains(s.Router.coordinators, m.IDs[seat]) {
			continue
		}
		seats, measured = append(seats, seat), measured || p.distance.roundTrip.Load() > 0
		if s.Router.claim(&p.distance.nextPing, pingInterval) {
			pinged = true
			go func() { s.ping(p); tell(answered) }()
		}
	}
	if pinged && !measured {
		select {
		case <-answered:
		case <-time.After(settleTime):
		case <-ctx.Done():
		}
	}
	s.Router.sortSources(m, seats)
	return seats
}

// sortSources puts the best source of proofs first.
func (r *Router) sortSources(m *Members, seats []int) {
	r.routing.Lock()
	defer r.routing.Unlock()
	paces := make(flow.Paces, len(m.Peers))
	for _, seat := range seats {
		paces[seat] = m.Peers[seat].distance.pace
		paces[seat].Guess = 1 + uint64(m.Peers[seat].RoundTrip()/Tick)
	}
	witnesses := min(m.Config.Size().Weak(), len(seats)-1)
	rank := make([]time.Duration, len(m.Peers))
	for seat, p := range m.Peers {
		if rank[seat] = cmp.Or(p.RoundTrip(), time.Hour); r.suspects[p.key] {
			rank[seat] += 4 * time.Hour
		} else if r.After(0) < p.distance.avoidUntil.Load() {
			rank[seat] += 2 * time.Hour
		} else if paces.Slow(seat, uint64(r.now()), witnesses) {
			rank[seat] += time.Minute
		}
	}
	slices.SortStableFunc(seats, func(a, b int) int { return cmp.Compare(rank[a], rank[b]) })
}

// Proved notes how long a node took for a proof of so many bytes. One that is far slower than
// others is asked after them, however quickly it answers pings.
func (r *Router) Proved(p *Peer, size int, took time.Duration) {
	r.routing.Lock()
	defer r.routing.Unlock()
	p.distance.pace.Delivered(uint64(r.now()), size, uint64(took/Tick))
}

// ping measures a round trip. The estimate rises slowly, so that one delay changes little.
func (s *Keyspace) ping(p *Peer) {
	began := time.Now()
	_, err := s.Exchange(context.Background(), p.Link, 0, &control.Hello{Probe: true})
	took := int64(max(time.Since(began), 1))
	if old := p.distance.roundTrip.Load(); err != nil {
		took = 0
	} else if old > 0 {
		took = min(took, (3*old+took)/4, 2*old)
	}
	p.distance.roundTrip.Store(took)
}

// RoundTrip returns the estimated round-trip time, or 0 if it is unknown.
func (p *Peer) RoundTrip() time.Duration { return time.Duration(p.distance.roundTrip.Load()) }

// Avoid has Nearest rank a node behind the others for a time.
func (r *Router) Avoid(p *Peer, d time.Duration) { p.distance.avoidUntil.Store(r.After(d)) }

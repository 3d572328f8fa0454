package client

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
)

const (
	perRound    = 256              // frames taken from the inbox in one round
	loopIdle    = 30 * time.Second // after which a keyspace no longer takes part in rounds
	sessionIdle = 30 * time.Minute // half of the time after which replicas expire a session
)

// router is what the clients of all keyspaces share: the routes, the links, and the one
// goroutine that runs their loops.
type router struct {
	genesis *Genesis
	signer  auth.Signer
	timeout time.Duration
	began   time.Time
	inbox   *transport.Inbox
	first   *shared // of Options.Keyspace; its links stay open

	coordinators []int // Options.Coordinators
	trust        trust

	strange    atomic.Bool   // a node has shown an unexpected key
	generation atomic.Uint64 // rises when the members of any keyspace may be outdated
	queries    memberQueries
	exchanges  exchanges
	floors     floors
	paging     chan struct{} // holds a token for each long page in flight
	proofs     proofWindow

	wake chan struct{} // capacity 1
	stop chan struct{}
	done chan struct{} // closed when run has returned
	once sync.Once

	// routing is held for a whole round, and guards the loops too. It is taken before mu.
	routing   sync.Mutex
	table     *route.Table
	published uint64 // the table's generation that groups reflects
	cache     routeCache
	pool      pool
	groups    map[uint64]*members // in use
	suspects  map[auth.PublicKey]bool
	loops     []*loop // recently used
	received  []transport.Received
	sends     transport.Batch
	heard     bool // a node has sent a message for this cluster

	shardBatcher shardBatcher // guarded by routing

	mu        sync.Mutex
	closed    bool
	keyspaces map[binding]*shared          // used within sessionIdle
	ready     []*shared                    // with new or cancelled calls
	surveys   map[pbft.SessionID]*question // of surveys under way
	probes    map[uint64]*probing          // of probes under way, by nonce
}

// binding says what a session is for.
type binding struct {
	keyspace   string
	group      uint64 // of the cluster keyspace
	shard      bool   // of a table
	keepAlives bool   // they must not wait behind writes that a move throttles
}

// bind returns the state of a keyspace, and creates it if necessary.
func (r *router) bind(b binding) *shared {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.keyspaces[b]
	if s == nil {
		s = &shared{router: r, keyspace: []byte(b.keyspace), isShard: b.shard, used: time.Now(), fresh: freshness{&r.floors, b.keyspace}}
		if s.path = r.table.Path(s.keyspace); s.path.IsPinned() {
			s.path = r.table.Pinned(b.group)
		}
		r.keyspaces[b] = s
	}
	return s
}

func (r *router) run() {
	defer close(r.done)
	ticker, sweep, linger := time.NewTicker(tick), time.NewTicker(peerIdle), time.NewTimer(time.Hour)
	defer ticker.Stop()
	defer sweep.Stop()
	defer linger.Stop()
	for running := true; ; {
		wake, wait := r.round()
		if wake && !running {
			ticker.Reset(tick)
		} else if running && !wake {
			ticker.Stop()
		}
		if running = wake; wait > 0 {
			linger.Reset(wait)
		} else {
			linger.Stop()
		}
		select {
		case <-r.wake:
		case <-r.inbox.Ready():
		case <-ticker.C:
		case <-linger.C:
		case now := <-sweep.C:
			r.evict(now)
		case <-r.stop:
			r.fail()
			return
		}
	}
}

// round hands out what has arrived and runs the loops that have work. It reports whether
// the clock is wanted, and the shortest time for which a loop delays a batch.
func (r *router) round() (wake bool, linger time.Duration) {
	r.routing.Lock()
	defer r.routing.Unlock()
	defer r.sends.Flush()
	now := r.now()
	r.enlist()
	r.received = r.inbox.Drain(r.received[:0], perRound)
	r.dispatch(r.received)
	clear(r.received)
	r.inbox.Arriving(r.arriving)
	if r.strange.Swap(false) {
		for _, m := range r.groups {
			r.askEpochs(m)
		}
	}
	for _, l := range r.loops {
		if l.dirty || l.linger > 0 || len(l.held) > 0 || l.busy && now > l.now {
			l.dirty, l.now = false, now
			l.busy = l.round(now)
		}
		if wake = wake || l.busy; l.linger > 0 && (linger == 0 || l.linger < linger) {
			linger = l.linger
		}
	}
	if wait := r.flushShards(); wait > 0 && (linger == 0 || wait < linger) {
		linger = wait
	}
	return wake, linger
}

func (r *router) now() pbft.Ticks { return pbft.Ticks(time.Since(r.began) / tick) }

// enlist schedules the loops of keyspaces that have new or cancelled calls.
func (r *router) enlist() {
	r.mu.Lock()
	ready := r.ready
	r.ready = nil
	for _, s := range ready {
		s.scheduled, s.used = false, time.Now()
	}
	r.mu.Unlock()
	for _, s := range ready {
		if s.loop == nil {
			s.loop = newLoop(&Client{shared: s})
		}
		if s.loop.dirty = true; !s.loop.listed {
			s.loop.listed, r.loops = true, append(r.loops, s.loop)
			s.loop.follow()
		}
	}
}

// evict releases the sessions, groups and links that are no longer in use.
func (r *router) evict(now time.Time) {
	r.routing.Lock()
	defer r.routing.Unlock()
	inUse := map[uint64]bool{r.first.path.Group().Config.Group: true}
	r.mu.Lock()
	r.loops = slices.DeleteFunc(r.loops, func(l *loop) bool {
		if l.listed = l.busy || now.Sub(l.c.used) < loopIdle; l.listed {
			inUse[l.m.cfg.Group] = true
		}
		return !l.listed
	})
	for b, s := range r.keyspaces {
		if now.Sub(s.used) > sessionIdle {
			delete(r.keyspaces, b)
			s.fresh.release()
		}
	}
	r.mu.Unlock()
	maps.DeleteFunc(r.groups, func(id uint64, m *members) bool { return !inUse[id] && now.Sub(m.used) > loopIdle })
	r.generation.Add(1)
	r.dropLinks(now)
}

func (r *router) dropLinks(now time.Time) {
	member := map[*peer]bool{}
	for _, m := range r.groups {
		for _, p := range m.peers {
			member[p] = true
		}
	}
	r.pool.drop(func(p *peer) bool { return !member[p] && now.Sub(p.used) > peerIdle })
}

// publish brings groups, links and sessions up to date after the table may have changed.
func (r *router) publish() {
	if r.published == r.table.Generation() {
		return
	}
	r.published = r.table.Generation()
	r.cache.saveEpochs(r.table.Group(0).Chain)
	for id := range r.groups {
		r.membersOf(r.table.Group(id))
	}
	for _, l := range r.loops {
		l.follow()
	}
	r.generation.Add(1)
	r.dropLinks(time.Now())
	r.notify()
}

// notify wakes the router, and the probes and surveys that wait for links or members.
func (r *router) notify() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.probes {
		tell(p.news)
	}
	for _, q := range r.surveys {
		tell(q.news)
	}
	tell(r.wake)
}

func (r *router) linkChanged(failure transport.Kind) {
	if failure == transport.RefusedKey {
		r.strange.Store(true)
	}
	r.notify()
}

// fail ends all calls, because the client is closing.
func (r *router) fail() {
	r.routing.Lock()
	defer r.routing.Unlock()
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.enlist()
	for _, l := range r.loops {
		l.fail()
	}
}

func (r *router) close() {
	r.once.Do(func() { r.trust.finish(); close(r.stop) })
	<-r.done
	r.routing.Lock()
	r.pool.closed = true
	r.pool.drop(func(*peer) bool { return true })
	r.routing.Unlock()
	r.pool.closing.Wait()
	r.cache.writing.Wait()
	r.inbox.Close()
}

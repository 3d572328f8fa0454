package conn

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

// Tick is the unit of the protocol's clock.
const Tick = files.TickMillis * time.Millisecond

const (
	perRound    = 256              // frames taken from the inbox in one round
	loopIdle    = 30 * time.Second // after which a keyspace no longer takes part in rounds
	sessionIdle = 30 * time.Minute // half of the time after which replicas expire a session

	maxClockPeriod = 20 // ticks
)

// Router is what the clients of all keyspaces share: the routes, the links, and the one
// goroutine that runs their loops.
type Router struct {
	Signer  auth.Signer
	Timeout time.Duration // of a call whose context has no deadline

	options Options // without Known
	genesis atomic.Pointer[files.Genesis]

	began  time.Time // on the clock of sshagent.Now, which the ticks follow
	stalls stalls
	inbox  *transport.Inbox
	first  *Keyspace // of Options.Keyspace; its links stay open

	coordinators []int // Options.Coordinators
	trust        trust
	version      versionCheck

	strange    atomic.Bool                      // a node has shown an unexpected key
	generation atomic.Uint64                    // rises when the members of any keyspace may be outdated
	policy     atomic.Pointer[directory.Policy] // the table's, for callers that do not hold routing; nil before the first round
	questions  questions
	floors     floors
	discards   atomic.Uint64 // see DiscardHorizons

	subscriptions subscriptions
	Watches       WatchCounts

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
	groups    map[uint64]*Members // in use
	suspects  map[auth.PublicKey]bool
	loops     []*loop          // recently used
	active    []*loop          // those of them that a round must look at; see loop.hasWork
	owners    map[uint64]*loop // that have had an answer since the last evict; see loopOf
	received  []transport.Received
	sends     transport.Batch
	heard     bool // a node has sent a message for this cluster

	// For sending; guarded by routing.
	roundBegan time.Time
	batcher    batcher
	load       [callKinds][]sessionLoad // reused by flush
	early      earlyFrames
	requests   outgoingRequests

	// For following a restore or a recovery; guarded by routing.
	operators operatorWatch
	search    search
	family    []files.Lineage // of the cluster, and of those that the client has left
	losses    uint64          // successors that may lack acknowledged writes

	mu        sync.Mutex
	closed    bool
	keyspaces map[Binding]*Keyspace // used within sessionIdle; see trim for their bound
	ready     []*Keyspace           // with new or cancelled calls
	trimAt    int                   // how many keyspaces make the next round trim them
}

// Binding says what a session is for.
type Binding struct {
	Keyspace   string
	Group      uint64 // of the cluster keyspace
	Bulk       bool   // it favours throughput over latency
	KeepAlives KeepAlives
}

// KeepAlives says whether a session renews leases. Renewals must not wait behind writes that a move throttles.
type KeepAlives uint8

// A renewal that is lost without a sign must be repeated before its lease ends.
const (
	NoKeepAlives      KeepAlives = iota
	TimedKeepAlives              // their deadlines are those of their leases, and so bound the slow back-off
	UntimedKeepAlives            // their leases may end at any time, so they are repeated without a sign of loss
)

// Bind returns the state of a keyspace, and creates it if necessary.
func (r *Router) Bind(b Binding) *Keyspace {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.keyspaces[b]
	if s == nil {
		s = &Keyspace{Router: r, Name: []byte(b.Keyspace), bulk: b.Bulk, keepAlives: b.KeepAlives, used: time.Now(), Fresh: Freshness{&r.floors, b.Keyspace}}
		if s.path = r.table.Path(s.Name); s.path.IsPinned() {
			s.path = r.table.Pinned(b.Group)
		}
		if r.keyspaces[b] = s; r.needsTrim() { // its calls may all be refused without a round
			tell(r.wake)
		}
	}
	return s
}

func (r *Router) run() {
	defer close(r.done)
	ticker, sweep, linger := time.NewTicker(Tick), time.NewTicker(peerIdle), time.NewTimer(time.Hour)
	defer ticker.Stop()
	defer sweep.Stop()
	defer linger.Stop()
	for period, heardAt := message.Ticks(1), r.now(); ; {
		wake, wait := r.round()
		if !wake {
			if period != 0 {
				ticker.Stop()
			}
			period = 0
		} else if next := r.clockPeriod(heardAt); next != period {
			period = next
			ticker.Reset(time.Duration(period) * Tick)
		}
		if wait > 0 {
			linger.Reset(wait)
		} else {
			linger.Stop()
		}
		switch r.sleep(ticker.C, linger.C, sweep.C, heardAt) {
		case byInput:
			heardAt = r.now()
		case byClock:
		case byClose:
			r.fail()
			return
		}
	}
}

// waking is what has ended the router's sleep.
type waking uint8

const (
	byInput waking = iota
	byClock
	byClose
)

// sleep waits until the next round is due.
func (r *Router) sleep(ticks, linger, sweep <-chan time.Time, heardAt message.Ticks) waking {
	var probed <-chan struct{}
	for {
		select {
		case <-ticks:
			if r.now() <= heardAt && !r.stalls.standing() { // a client that keeps hearing from the nodes is not starved
				return byClock
			}
			ticks, probed = nil, r.stalls.probe()
			continue
		case <-probed:
			return byClock
		case <-r.wake:
		case <-r.inbox.Ready():
		case <-linger:
		case now := <-sweep:
			r.evict(now)
			r.pollOperators(now)
		case <-r.stop:
			return byClose
		}
		return byInput
	}
}

// clockPeriod returns after how many ticks the loops next get the time. While nothing but time happens, that
// is a quarter of the wait so far: the clients of a process would otherwise use up its CPU when the cluster is
// slow. Deadlines are kept to the tick.
func (r *Router) clockPeriod(heardAt message.Ticks) message.Ticks {
	now := r.now()
	period := min((now-heardAt)/4, maxClockPeriod)
	if period <= 1 {
		return 1
	}
	r.routing.Lock()
	defer r.routing.Unlock()
	for _, l := range r.active {
		for _, k := range slices.AppendSeq(slices.Clip(l.held), maps.Values(l.calls)) {
			period = min(period, k.deadline-min(k.deadline, now+1))
		}
	}
	return max(period, 1)
}

// round hands out what has arrived and runs the loops that have work. It reports whether
// the clock is wanted, and for how long the batcher holds calls back.
func (r *Router) round() (wake bool, linger time.Duration) {
	r.routing.Lock()
	defer r.routing.Unlock()
	defer r.sends.Flush()
	now := r.now()
	r.roundBegan = time.Now()
	r.sendEarly()
	r.enlist()
	r.received = r.inbox.Drain(r.received[:0], perRound)
	r.dispatch(r.received)
	clear(r.received)
	r.policy.Store(r.table.Policy())
	r.inbox.Arriving(r.arriving)
	if r.strange.Swap(false) {
		for _, m := range r.groups {
			r.askEpochs(m)
		}
	}
	for _, l := range r.active {
		if l.dirty || len(l.held) > 0 || l.busy && now > l.now {
			l.dirty, l.now = false, now
			l.busy = l.round(now)
		}
	}
	linger = r.flush()
	r.sendRequests()
	r.retainActive((*loop).hasWork)
	return slices.ContainsFunc(r.active, func(l *loop) bool { return l.busy }), linger
}

// enlist schedules the loops of keyspaces that have new or cancelled calls.
func (r *Router) enlist() {
	r.mu.Lock()
	ready := r.ready
	r.ready = nil
	for _, s := range ready {
		s.used = time.Now()
	}
	if r.needsTrim() {
		r.trim()
	}
	for _, s := range ready {
		s.scheduled = false
	}
	r.mu.Unlock()
	for _, s := range ready {
		if s.loop == nil {
			s.loop = newLoop(s)
		}
		s.loop.schedule()
		if !s.loop.listed {
			s.loop.listed, r.loops = true, append(r.loops, s.loop)
			s.loop.follow()
		}
	}
}

// evict releases the sessions, groups and links that are no longer in use.
func (r *Router) evict(now time.Time) {
	r.routing.Lock()
	defer r.routing.Unlock()
	inUse := map[uint64]bool{r.first.path.Group().Config.Group: true}
	r.mu.Lock()
	r.loops = slices.DeleteFunc(r.loops, func(l *loop) bool {
		if l.listed = l.busy || now.Sub(l.s.used) < loopIdle; l.listed {
			inUse[l.m.Config.Group] = true
		}
		return !l.listed
	})
	r.retainActive(func(l *loop) bool { return l.listed })
	r.owners = nil
	for b, s := range r.keyspaces {
		if now.Sub(s.used) > sessionIdle {
			delete(r.keyspaces, b)
			s.Fresh.release()
		}
	}
	r.mu.Unlock()
	maps.DeleteFunc(r.groups, func(id uint64, m *Members) bool { return !inUse[id] && now.Sub(m.used) > loopIdle })
	r.generation.Add(1)
	r.dropLinks(now)
}

func (r *Router) dropLinks(now time.Time) {
	member := map[*Peer]bool{}
	for _, m := range r.groups {
		for _, p := range m.Peers {
			member[p] = true
		}
	}
	r.pool.drop(func(p *Peer) bool { return !member[p] && now.Sub(p.used) > peerIdle })
}

// publish brings groups, links and sessions up to date after the table may have changed.
func (r *Router) publish() {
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

// notify wakes the router, and the questions that wait for links or members.
func (r *Router) notify() {
	r.questions.notify()
	r.subscriptions.each((*Subscription).recheck)
	tell(r.wake)
}

func (r *Router) linkChanged(failure transport.Kind) {
	if failure == transport.RefusedKey {
		r.strange.Store(true)
	}
	r.generation.Add(1) // see pool.outdated
	r.notify()
}

// fail ends all calls, because the client is closing.
func (r *Router) fail() {
	r.routing.Lock()
	defer r.routing.Unlock()
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.enlist()
	for _, l := range r.loops {
		l.fail()
	}
	r.subscriptions.each((*Subscription).end)
}

// tell wakes whoever waits for news.
func tell(news chan<- struct{}) {
	select {
	case news <- struct{}{}:
	default:
	}
}

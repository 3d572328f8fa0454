package conn

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/subscription"
)

// Subscription runs a subscription.Subscriber on the links to the present members of a keyspace. The
// router's goroutine gives it frames, a timer gives it the time, and its one caller takes the events.
// It holds Router.routing only briefly, so a quiet subscription causes no rounds.
type Subscription struct {
	s     *Keyspace
	m     *Members // of the core's epoch; written with both Router.routing and mu held
	group uint64
	nonce uint64
	table bool          // it counts towards MaxTableSubscriptions
	news  chan struct{} // capacity 1; see News

	// Settled ends once the subscription is open or over.
	Settled context.Context
	settle  context.CancelFunc

	mu       sync.Mutex // taken after Router.routing
	core     *subscription.Subscriber
	timer    *time.Timer
	alarm    message.Ticks // for which timer is set; 0: it is not
	connects []uint64      // by seat: Peer.connects as last seen
	accused  []int         // seats, until check records them
	behind   bool          // the next check asks for later epochs
}

// WatchCounts are what the watches of all keyspaces of a client have done.
type WatchCounts struct {
	Subscriptions atomic.Int64 // that exist now
	Polling       atomic.Int64 // watches that read their changes now
	Fallbacks     atomic.Uint64
	SenderChanges atomic.Uint64
}

// MaxTableSubscriptions bounds the subscriptions of a client's table watches in one group. Each watch has one for
// every shard, so one caller of a gateway could otherwise take all that the replicas allow the gateway's key.
const MaxTableSubscriptions = 256

// Subscribe starts a subscription; it fills in the Config, Nonce, Keyspace and Order of o. It returns
// nil if the members cannot be asked directly within a moment, or if it is for a table watch and those have too many.
func (s *Keyspace) Subscribe(ctx context.Context, o subscription.Options, table bool) *Subscription {
	r := s.Router
	if len(r.coordinators) > 0 { // one could replay the opening to see later values
		return nil
	}
	ready := &Call{Read: true, reach: true, deadline: r.ticksAt(time.Now().Add(locateTime)), done: make(chan Outcome, 1)}
	if !s.hand(ready) {
		return nil
	}
	select {
	case out := <-ready.done:
		if out.Err != nil {
			return nil
		}
	case <-ctx.Done():
		return nil
	}
	r.routing.Lock()
	defer r.routing.Unlock()
	m := s.resolve()
	x := &Subscription{s: s, m: m, group: m.Config.Group, nonce: rand.Uint64(), table: table, news: make(chan struct{}, 1)}
	if table && r.subscriptions.ofTables(x.group) >= MaxTableSubscriptions {
		return nil
	}
	o.Config, o.Nonce, o.Keyspace, o.Order = x.m.Config, x.nonce, s.Name, r.senders(x.m)
	x.Settled, x.settle = context.WithCancel(context.Background())
	x.core = subscription.NewSubscriber(o, r.now())
	for _, p := range x.m.Peers {
		x.connects = append(x.connects, p.connects.Load())
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.timer = time.AfterFunc(0, x.ring)
	r.subscriptions.add(x)
	r.Watches.Subscriptions.Add(1)
	return x
}

// senders orders the seats as senders: suspects last, and the others by their distance. Those that
// are about equally near come in random order, so that clients spread over them.
func (r *Router) senders(m *Members) []int {
	distances := make([]time.Duration, len(m.Peers))
	for seat, p := range m.Peers {
		const setupRoundTrips = 3 // TCP, TLS and the greeting
		distances[seat] = cmp.Or(p.RoundTrip(), time.Duration(p.setup.Load())/setupRoundTrips, time.Minute)
		if r.suspects[p.key] {
			distances[seat] = time.Hour
		}
	}
	near := slices.Min(distances)*3/2 + 2*time.Millisecond // a handshake also takes CPU time
	rank := func(seat int) time.Duration { return max(distances[seat], near) }
	seats := rand.Perm(len(m.Peers))
	slices.SortStableFunc(seats, func(a, b int) int { return cmp.Compare(rank(a), rank(b)) })
	return seats
}

// News has a value whenever Take may return something else than before.
func (x *Subscription) News() <-chan struct{} { return x.news }

// Take is subscription.Subscriber.Take. Once nothing is left of a subscription that is over, it
// returns over, and upTo is then a revision that the keyspace has reached, or 0.
func (x *Subscription) Take() (revisions []subscription.Revision, upTo int64, ok, over bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	revisions, upTo, ok = x.core.Take()
	x.step()
	if !ok && x.core.State() == subscription.Over {
		return nil, x.core.Present(), false, true
	}
	return revisions, upTo, ok, false
}

// IsOpen reports whether a quorum has opened the subscription, and it is not over.
func (x *Subscription) IsOpen() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.core.State() == subscription.Open
}

// Reach is subscription.Subscriber.Reach.
func (x *Subscription) Reach(revision int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.core.Reach(revision)
	x.step()
}

// Close ends the subscription.
func (x *Subscription) Close() {
	r := x.s.Router
	r.subscriptions.remove(x)
	r.Watches.Subscriptions.Add(-1)
	x.end()
}

func (x *Subscription) end() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.core.Close()
	x.step()
}

// ring runs when the timer fires. That is early if the client's clock has stood still.
func (x *Subscription) ring() {
	r := x.s.Router
	x.mu.Lock()
	early := x.alarm > max(r.now(), 1)
	x.mu.Unlock()
	if early {
		<-r.stalls.probe()
	}
	x.check()
}

// check runs when the alarm is due, and when links or members may have changed.
func (x *Subscription) check() {
	r := x.s.Router
	defer r.stalls.probe() // for the answers to what it sends
	r.routing.Lock()
	defer r.routing.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	x.alarm = 0
	for _, seat := range x.accused {
		r.suspects[x.m.Config.Members[seat]] = true
	}
	behind := x.behind
	x.accused, x.behind = nil, false
	if x.core.State() == subscription.Over {
		return
	}
	m := x.s.resolve()
	m.used = time.Now()
	if behind && m.Config == x.m.Config {
		r.askEpochs(m)
		r.sends.Flush()
	}
	x.follow(m)
	if r.trust.check() != nil {
		x.core.Close()
	}
	r.inbox.Arriving(r.arriving) // an idle router has no rounds
	now := r.now()
	for seat, p := range x.m.Peers {
		connects := p.connects.Load()
		switch {
		case p.Connected() && connects != x.connects[seat]:
			x.connects[seat] = connects
			x.core.Reconnected(seat)
		case !p.Connected() && !p.connecting():
			x.core.Disconnected(seat)
		case p.inflow.Expects(uint64(now), uint64(now), 0):
			x.core.Arriving(seat, now)
		}
	}
	x.step()
}

// follow moves the subscription to the present members and their links, unless its core cannot go there.
func (x *Subscription) follow(m *Members) {
	x.core.Follow(m.Config)
	if m == x.m || x.core.Config() != m.Config {
		return
	}
	connects := make([]uint64, len(m.Peers)) // another link counts as reconnected once it is up
	for seat, p := range m.Peers {
		if old := slices.Index(x.m.Peers, p); old >= 0 {
			connects[seat] = x.connects[old]
		}
	}
	x.m, x.connects = m, connects
}

// receive takes a frame with the subscription's nonce. The caller holds Router.routing.
func (x *Subscription) receive(from auth.PublicKey, f *wire.Frame) {
	seat := slices.Index(x.m.Config.Members, from)
	if seat < 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if f.Kind == control.Kind { // a Refusal
		x.core.Refused(seat)
	} else {
		x.core.Receive(seat, f, x.s.Router.now())
	}
	x.step()
}

// step runs the core and carries out its effects. The caller holds mu.
func (x *Subscription) step() {
	r, core := x.s.Router, x.core
	core.Step(r.now())
	for _, send := range core.Sends {
		x.m.links[send.To].Send(send.Frame.Raw())
	}
	r.Watches.SenderChanges.Add(uint64(core.SenderChanges))
	x.accused, x.behind = append(x.accused, core.Accused...), x.behind || core.AskEpochs
	clear(core.Sends)
	core.Effects = subscription.Effects{Sends: core.Sends[:0]}
	if core.State() != subscription.Connecting {
		x.settle()
	}
	if core.Ready() || core.State() == subscription.Over {
		tell(x.news)
	}
	switch due := core.Due(); {
	case len(x.accused) > 0 || x.behind:
		x.timer.Reset(0)
	case due == 0:
		x.timer.Stop()
	case x.alarm == 0 || due < x.alarm:
		x.alarm = due
		x.timer.Reset(time.Duration(due)*Tick - r.elapsed())
	}
}

// subscriptions finds the subscription that a frame is for. The zero value is ready for concurrent use.
type subscriptions struct {
	mu      sync.Mutex
	byNonce map[uint64]*Subscription // one for each running watch
	tables  map[uint64]int           // by group: how many of those are for table watches
}

func (ss *subscriptions) ofTables(group uint64) int {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.tables[group]
}

func (ss *subscriptions) add(x *Subscription) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.byNonce == nil {
		ss.byNonce, ss.tables = map[uint64]*Subscription{}, map[uint64]int{}
	}
	if ss.byNonce[x.nonce] = x; x.table {
		ss.tables[x.group]++
	}
}

func (ss *subscriptions) remove(x *Subscription) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if delete(ss.byNonce, x.nonce); x.table {
		ss.tables[x.group]--
	}
}

// of returns the subscription whose nonce a frame has, or nil.
func (ss *subscriptions) of(f *wire.Frame) *Subscription {
	if kind := f.Kind; kind != subscription.Kind && kind != control.Kind && message.Kind(kind) != message.KindReadAnswer {
		return nil
	}
	body := wire.NewReader(f.Body)
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.byNonce[body.U64()]
}

func (ss *subscriptions) each(do func(*Subscription)) {
	ss.mu.Lock()
	all := make([]*Subscription, 0, len(ss.byNonce))
	for _, x := range ss.byNonce {
		all = append(all, x)
	}
	ss.mu.Unlock()
	for _, x := range all {
		do(x)
	}
}

// recheck has the subscription look at its links and members soon.
func (x *Subscription) recheck() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.alarm = 1 // so that step does not put it off
	x.timer.Reset(0)
}

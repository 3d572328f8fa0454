package admission

import (
	"time"

	"github.com/tagma-db/tagma/internal/base/wire"
)

const (
	// Tick is the period of a node's clock, and so of whatever only time causes. It is also a round's slice for
	// replicas, so that a faulty one cannot stop timers and clients.
	Tick = 10 * time.Millisecond
	// clientTime is a round's slice for clients, and so the longest that a vote waits for them.
	clientTime = time.Millisecond
	// quietTime is for how long a node must have had nothing to do before it stops holding work back. Waiting
	// for a batch, or for peers that share its CPUs, seldom takes more than a tick.
	quietTime = 2 * Tick
	// replicaBatch is how many frames of replicas are taken between two readings of the clock. They are cheap.
	replicaBatch = 16
	// wasteShare gives wasteful connections one part in so many of the time, which lets a correct one recover.
	wasteShare = 100
	// maxDebt caps every wait that a client's past use of the node causes. It is well below a client's timeout, so that
	// calls are late and do not fail. Work that took longer has most likely met a stall of the process or its disk.
	maxDebt = time.Second
)

// Kind is what a frame is to admission control.
type Kind uint8

// Kinds. All but Other count towards their client's share.
const (
	Other   Kind = iota // a vote, a probe, or junk
	Request             // it is ordered, and counts as in flight until its reply
	Read                // it is answered without ordering
)

// RequestID names a request among those of its client.
type RequestID struct {
	Thread [16]byte
	Number uint64
}

// Call describes a frame.
type Call struct {
	Frame      *wire.Frame // nil if it does not decode
	Client     Key
	Kind       Kind
	Connection *Connection // nil if Kind is Other, or if it came through a coordinator

	// These are set for a well-formed Request.
	Identified bool
	ID         RequestID
	Operations int
}

// Inbox is a Queue of frames of type R, behind whatever locks its driver needs.
type Inbox[R any] interface {
	Waiting(Rank) bool
	Take(rank Rank, into []R, most int) []R
	Hold(key Key, held bool)
	Judge(r R, useful bool)
}

// Driver is the node for which a Scheduler decides.
type Driver[R any] interface {
	Now() time.Time
	Describe(R) Call
	// Deliver handles a frame, and reports whether it was useful. It passes a client's frame through Scheduler.FromClient.
	Deliver(R, Call) (useful bool)
	// DeliverForwarded is Deliver for a frame that a client has sent through a coordinator.
	DeliverForwarded(Call)
	// Misses reports whether a replica would otherwise fetch this request from a peer.
	Misses(Call) bool
	// Renews reports whether a request only renews leases.
	Renews(Call) bool
	// Parked is told of each Read that goes into a backlog.
	Parked(R, Call)
	// Connections counts those of a key.
	Connections(Key) int
}

// Scheduler decides which frames of an Inbox a round handles, in the order that the package comment gives.
//
// A call beyond its client's share waits in a backlog, until shares admits it or a replica misses it. A connection's
// occasional renewal is exempt, so that the hosts of a key keep their leases while others of them overload the node.
type Scheduler[R any] struct {
	inbox  Inbox[R]
	driver Driver[R]
	taken  []R // scratch, at most replicaBatch

	wasteBudget time.Duration // token bucket of the wasteful connections
	refilledAt  time.Time

	shares   *shares
	backlogs backlogs[R]
	current  RequestID // being delivered
	exempt   bool      // it is a renewal that counts towards no share
	started  bool      // an ordered request has been answered

	beganAt   time.Time // of the round
	chargedAt time.Time // when the round began, or its last work was charged
	active    bool      // the round has handled a frame, or has paced a write
	quietAt   time.Time // quietTime after the last round that was active or long
}

// NewScheduler returns a Scheduler that knows of no client.
func NewScheduler[R any](inbox Inbox[R], driver Driver[R]) *Scheduler[R] {
	return &Scheduler[R]{inbox: inbox, driver: driver, shares: newShares(), backlogs: backlogs[R]{byClient: map[Key]*backlog{}}}
}

// Ready reports whether a round would handle a frame at once. It uses only the Inbox.
func (s *Scheduler[R]) Ready() bool { return s.inbox.Waiting(Preferred) || s.inbox.Waiting(Ordinary) }

// Deferred reports whether frames may become ready as time passes, and when to look again.
func (s *Scheduler[R]) Deferred() (after time.Duration, ok bool) {
	if s.backlogs.calls.Len() > 0 {
		now := s.driver.Now()
		if after = s.shares.retryIn(now); now.Before(s.quietAt) {
			after = min(after, s.quietAt.Sub(now))
		}
		return after, true
	}
	return Tick, s.inbox.Waiting(Wasteful)
}

// Due reports, at the end of a round, whether the next would release a call from a backlog.
func (s *Scheduler[R]) Due() bool {
	if s.backlogs.calls.Len() == 0 && s.shares.creditor == nil {
		return false
	}
	now := s.driver.Now()
	s.shares.settle(now)
	for _, calls := range s.backlogs.calls.All() {
		if admitted(calls, s.admitsAt(now)) >= 0 {
			return true
		}
	}
	return false
}

// BeginRound starts the clock for the work of a round, and returns that time.
func (s *Scheduler[R]) BeginRound() time.Time {
	s.beganAt = s.driver.Now()
	s.chargedAt = s.beganAt
	return s.beganAt
}

// Paced notes that a request waits for its replica's store. More requests would only wait with it, so the node is not quiet.
func (s *Scheduler[R]) Paced() { s.active = true }

// EndRound returns from when on the node is quiet, unless more work comes. A quiet node lends a quota to the calls that wait.
func (s *Scheduler[R]) EndRound() (quietAt time.Time) {
	now := s.driver.Now()
	if s.active || now.Sub(s.beganAt) > clientTime {
		s.active, s.quietAt = false, now.Add(quietTime)
	}
	if s.backlogs.calls.Len() == 0 {
		s.shares.loan = 0
	} else if !now.Before(s.quietAt) {
		s.shares.loan = s.shares.quota()
	}
	return s.quietAt
}

// Serve delivers the frames of one round, and counts those of connections that are not wasteful.
func (s *Scheduler[R]) Serve() (count int) {
	count = s.slice(Preferred, replicaBatch, Tick)
	if s.backlogs.calls.Len() > 0 {
		count += s.release(count > 0)
	}
	count += s.slice(Ordinary, 1, clientTime)
	if s.inbox.Waiting(Wasteful) {
		now := s.driver.Now()
		s.wasteBudget, s.refilledAt = min(s.wasteBudget+now.Sub(s.refilledAt)/wasteShare, clientTime), now
		if s.wasteBudget > 0 {
			s.slice(Wasteful, 1, s.wasteBudget) // a batch of expensive frames would exceed the cap
			s.refilledAt = s.driver.Now()
			s.wasteBudget = max(s.wasteBudget-s.refilledAt.Sub(now), -maxDebt/wasteShare)
		}
	}
	s.active = s.active || count > 0
	return count
}

// slice delivers frames of one rank in batches, until none is left or the time is up.
func (s *Scheduler[R]) slice(rank Rank, batch int, limit time.Duration) (count int) {
	var began time.Time
	for {
		clear(s.taken)
		s.taken = s.inbox.Take(rank, s.taken[:0], batch)
		count += len(s.taken)
		for _, r := range s.taken {
			s.dispatch(parked[R]{Call: s.driver.Describe(r), received: r}, rank)
		}
		switch {
		case len(s.taken) < batch:
			return count
		case began.IsZero():
			began = s.driver.Now()
		case s.driver.Now().Sub(began) >= limit:
			return count
		}
	}
}

// dispatch delivers or parks a frame that has just been taken.
func (s *Scheduler[R]) dispatch(p parked[R], rank Rank) {
	switch {
	case rank == Preferred:
		s.deliver(p)
	case p.Kind == Request && s.driver.Renews(p.Call) && p.Connection.exempts(s.driver.Now()):
		s.exempt = true
		s.deliver(p)
		s.exempt = false
	case s.mustWait(p.Call):
		s.park(p, rank)
	default:
		s.deliver(p)
	}
}

func (s *Scheduler[R]) deliver(p parked[R]) { s.judge(p, s.driver.Deliver(p.received, p.Call)) }

// judge tells the inbox whether a frame was worth its cost. A client repeats its requests while the group is
// slow. If that made its connection wasteful, it would wait longer and repeat more, and never recover.
func (s *Scheduler[R]) judge(p parked[R], useful bool) {
	if p.Kind == Request && !useful {
		if x := s.shares.accounts[p.Client]; x != nil && x.repeats.spend(p.Call) {
			return // as a useful frame, it would also make up for junk
		}
		useful = p.Connection.forgives(s.driver.Now())
	}
	s.inbox.Judge(p.received, useful)
}

// admitsAt returns the test of whether a client's share has room for a call. A request that waits
// inside a replica is older than those of the backlog, and comes first.
func (s *Scheduler[R]) admitsAt(now time.Time) func(Call) bool {
	return func(c Call) bool {
		x := s.shares.accounts[c.Client]
		behind := x != nil && now.Sub(x.heldAt) < competeFor && c.Kind == Request
		return !behind && s.admits(c, now)
	}
}

func (s *Scheduler[R]) admits(c Call, now time.Time) bool {
	return s.shares.admitsWork(c.Client, now) && (c.Kind != Request || s.shares.admits(c.Client, c.cost(), now))
}

// mustWait reports whether a frame that has just come belongs in its client's backlog. A read passes
// only requests that could not begin either, or a client's new reads would starve its older calls.
func (s *Scheduler[R]) mustWait(c Call) bool {
	if c.Kind == Other {
		return false
	}
	calls, admits := s.backlogs.calls.Of(c.Client), s.admitsAt(s.driver.Now())
	behind := len(calls) > 0 && (c.Kind == Request || admitted(calls, admits) >= 0)
	return (behind || !admits(c)) && !s.driver.Misses(c)
}

// park puts a call into its client's backlog. A wasteful connection gets no further
// until that is empty, or its junk would be handled outside its time slice.
func (s *Scheduler[R]) park(p parked[R], rank Rank) {
	if p.Kind == Read {
		s.driver.Parked(p.received, p.Call)
	}
	if first := s.backlogs.original(p); first != nil {
		first.copies++
		if first.copies > repeatsEach { // the first has yet to earn them
			s.judge(p, false)
		}
	} else if full := s.backlogs.add(p, s.driver.Connections); full || rank == Wasteful {
		s.backlogs.byClient[p.Client].held = true
		s.inbox.Hold(p.Client, true)
	}
}

// Forwarded delivers or parks a frame that came through a coordinator, whose link also carries votes
// and cannot be held. It drops what finds no room, or would keep the client's own connections held.
func (s *Scheduler[R]) Forwarded(c Call) {
	p, q := parked[R]{Call: c}, s.backlogs.byClient[c.Client]
	switch {
	case !s.mustWait(c):
		s.driver.DeliverForwarded(c)
	case q != nil && q.held, s.backlogs.original(p) != nil:
	default:
		s.backlogs.add(p, s.driver.Connections)
	}
}

// release delivers the parked requests that replicas have come to miss since they heard
// from their peers, and for one time slice those that are admitted now.
func (s *Scheduler[R]) release(heard bool) (count int) {
	deliver := func(p parked[R], ok bool) bool {
		if !ok {
			return false
		}
		count++
		if p.Connection == nil {
			s.driver.DeliverForwarded(p.Call)
		} else {
			s.deliver(p)
		}
		if s.backlogs.byClient[p.Client] == nil {
			s.inbox.Hold(p.Client, false)
		}
		return true
	}
	for more := heard; more; {
		more = deliver(s.backlogs.find(s.driver.Misses))
	}
	began := s.driver.Now()
	for now, more := began, true; more && now.Sub(began) < clientTime; now = s.driver.Now() {
		s.shares.settle(now)
		more = deliver(s.backlogs.next(s.admitsAt(now)))
	}
	return count
}

// FromClient has a replica receive a client's frame, and counts it if it is a read or a new request.
// A request that has left the backlog only because a replica misses it is left to Count.
func (s *Scheduler[R]) FromClient(c Call, receive func() (useful bool)) bool {
	now := s.driver.Now()
	fresh := c.Identified && !s.exempt && s.admits(c, now) && s.shares.begin(c.Client, c.ID, c.cost(), now)
	unordered := !c.Identified && c.Kind != Other
	if fresh || unordered {
		s.shares.visit(c.Client).call(now)
	} else if s.exempt {
		s.shares.visit(c.Client).calledAt = now // clients with expensive calls still yield to it
	}
	s.current = c.ID
	useful := receive()
	s.current = RequestID{}
	if fresh && useful {
		s.shares.accounts[c.Client].repeats.earn()
	} else if fresh {
		s.shares.end(c.Client, c.ID, false, now)
	}
	return useful
}

// Count adds a request that is pending in a replica to its client's share, however it got there.
// Unless force is set, it reports false if the share has no room.
func (s *Scheduler[R]) Count(c Call, force bool) bool {
	now := s.driver.Now()
	if x := s.shares.accounts[c.Client]; x != nil {
		if _, counted := x.requests[c.ID]; (counted || s.exempt) && c.ID == s.current {
			return true
		}
		if !force && !s.admits(c, now) {
			x.heldAt = now
			return false
		}
		x.heldAt = time.Time{}
	}
	if s.shares.begin(c.Client, c.ID, c.cost(), now) {
		x := s.shares.visit(c.Client)
		x.call(now)
		x.repeats.earn()
	}
	return true
}

// Replied returns a request's cost to the quota. If the request was in flight and has been ordered, it returns its latency.
func (s *Scheduler[R]) Replied(client Key, id RequestID) (latency time.Duration, ok bool) {
	ordered := id != s.current // an immediate reply is cached, or a refusal
	s.started = s.started || ordered
	return s.shares.end(client, id, ordered, s.driver.Now())
}

// Refused is Replied for the request that is being delivered, if the node does not host its group.
func (s *Scheduler[R]) Refused(client Key) { s.shares.end(client, s.current, false, s.driver.Now()) }

// Answered ends one of a client's reads.
func (s *Scheduler[R]) Answered(client Key) {
	if x := s.shares.accounts[client]; x != nil {
		x.answer(s.driver.Now())
	}
}

// Starting reports whether the node has yet to answer an ordered request.
func (s *Scheduler[R]) Starting() bool { return !s.started }

// Contended reports whether other clients use the node too.
func (s *Scheduler[R]) Contended(client Key) bool {
	return s.shares.hasRival(s.shares.accounts[client], s.chargedAt)
}

// Charge counts work that a replica has just done for a client.
func (s *Scheduler[R]) Charge(client Key, units int) {
	now := s.driver.Now()
	s.shares.charge(client, units, now.Sub(s.chargedAt), now)
	s.chargedAt = now
}

// ChargeFor calls report, whose first Charge is for work that took some time outside the loop.
func (s *Scheduler[R]) ChargeFor(took time.Duration, report func()) {
	s.chargedAt = s.driver.Now().Add(-took)
	report()
	s.chargedAt = s.driver.Now()
}

// PaidAt returns when a client's debt for scans and long results ends, or the zero time if it has had none.
func (s *Scheduler[R]) PaidAt(client Key) (at time.Time) {
	if x := s.shares.accounts[client]; x != nil {
		at = x.paidAt
	}
	return at
}

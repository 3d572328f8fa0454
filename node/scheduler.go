package node

import (
	"slices"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

// Time slices of one round.
const (
	replicaTime = 10 * time.Millisecond // for frames of replicas
	clientTime  = time.Millisecond      // for frames of clients
	wasteShare  = 100                   // wasteful connections get one part in so many of the time
	takeAtOnce  = 16                    // frames between two readings of the clock; one for clients
)

// maxWasteDebt caps what wasteful connections owe, so that they wait for at most a second. A frame
// that took longer has most likely met a stall of the process or its disk.
const maxWasteDebt = time.Second / wasteShare

// scheduler decides which frames of the inbox a round handles, so that no sender can
// starve another. It applies three limits:
//
//   - Replicas come first, then clients, each for a bounded time slice. Votes and
//     timers therefore never wait long for clients.
//   - Connections that mostly send useless frames come last and share 1% of the time.
//   - A request or read beyond its client's share waits in a backlog, until shares admits it
//     or a replica misses it. A connection's occasional renewal of a lease is exempt, so that the hosts
//     that share a key keep their leases while others of them overload the node.
//
// Frames that are not taken stay in the inbox, which pushes back on their sender.
// The loop lock guards the scheduler.
type scheduler struct {
	inbox *transport.Inbox
	taken []transport.Received // scratch, at most takeAtOnce

	wasteBudget time.Duration // token bucket of the wasteful connections
	refilledAt  time.Time

	shares   shares
	backlogs backlogs
	current  requestID                               // being delivered
	exempt   bool                                    // it is a renewal that counts towards no share
	exempts  func(*transport.Link, *wire.Frame) bool // decides that

	forgives func(*transport.Link, time.Time) bool // whether a useless request passes for a retransmission
	answered func(time.Duration)                   // receives the latency of each request
	holds    func(*transport.Link, *wire.Frame)    // receives each read that goes into a backlog

	chargedAt time.Time // when the round began, or its last work was charged
}

// receiver is what the scheduler passes frames to.
type receiver interface {
	// deliver handles one frame, which is nil if it does not decode, and reports whether it was worth its cost.
	deliver(transport.Received, *wire.Frame) (useful bool)
	// deliverForwarded handles a frame that a client has sent through a coordinator.
	deliverForwarded(transport.Key, *wire.Frame)
	// misses reports whether a replica would otherwise fetch this request from a peer.
	misses(*wire.Frame) bool
}

func newScheduler(inbox *transport.Inbox) *scheduler {
	return &scheduler{inbox: inbox, answered: func(time.Duration) {}, exempts: func(*transport.Link, *wire.Frame) bool { return false },
		forgives: func(*transport.Link, time.Time) bool { return false }, holds: func(*transport.Link, *wire.Frame) {},
		shares: shares{accounts: map[transport.Key]*account{}}, backlogs: backlogs{byClient: map[transport.Key]*backlog{}}}
}

// ready reports whether a round would handle a frame at once. It needs no lock.
func (s *scheduler) ready() bool {
	return s.inbox.Waiting(transport.Preferred) || s.inbox.Waiting(transport.Ordinary)
}

// deferred reports whether frames may become ready as time passes, and when to look again.
func (s *scheduler) deferred() (after time.Duration, ok bool) {
	if len(s.backlogs.turns) > 0 {
		return s.shares.retryIn(time.Now()), true
	}
	return tick, s.inbox.Waiting(transport.Wasteful)
}

// serve delivers the frames of one round, and counts those of well-behaved connections.
func (s *scheduler) serve(to receiver) (count int) {
	count = s.slice(transport.Preferred, takeAtOnce, replicaTime, to)
	if len(s.backlogs.turns) > 0 {
		count += s.release(to, count > 0)
	}
	count += s.slice(transport.Ordinary, 1, clientTime, to)
	if s.inbox.Waiting(transport.Wasteful) {
		now := time.Now()
		s.wasteBudget, s.refilledAt = min(s.wasteBudget+now.Sub(s.refilledAt)/wasteShare, clientTime), now
		if s.wasteBudget > 0 {
			s.slice(transport.Wasteful, 1, s.wasteBudget, to) // a batch of expensive frames would exceed the cap
			s.refilledAt = time.Now()
			s.wasteBudget = max(s.wasteBudget-s.refilledAt.Sub(now), -maxWasteDebt)
		}
	}
	return count
}

// slice delivers frames of one rank in batches, until none is left or the time is up.
func (s *scheduler) slice(rank transport.Rank, batch int, limit time.Duration, to receiver) (count int) {
	var began time.Time
	for {
		clear(s.taken)
		s.taken = s.inbox.Take(rank, s.taken[:0], batch)
		count += len(s.taken)
		for _, r := range s.taken {
			if f, err := decoded(r); err != nil {
				s.inbox.Judge(r, to.deliver(r, nil))
			} else if rank != transport.Preferred && s.exempts(r.From, f) {
				s.exempt = true
				s.judge(r, f, to.deliver(r, f))
				s.exempt = false
			} else if rank == transport.Preferred || !s.park(parked{r, f}, rank, to) {
				s.judge(r, f, to.deliver(r, f))
			}
		}
		switch {
		case len(s.taken) < batch:
			return count
		case began.IsZero():
			began = time.Now()
		case time.Since(began) >= limit:
			return count
		}
	}
}

// longFrame is the size in bytes above which hashing a frame costs far more than decoding it twice.
const longFrame = 4 << 10

// decoded returns a received frame, which its link may have decoded already.
func decoded(r transport.Received) (*wire.Frame, error) {
	if r.Decoded != nil {
		return r.Decoded, nil
	}
	if len(r.Frame) > longFrame {
		f, err := wire.DecodeUnhashed(r.Frame)
		if err != nil || f.Kind == control.Kind || pbft.Kind(f.Kind) == pbft.KindStateFetch || pbft.Kind(f.Kind) == pbft.KindStateBlob {
			return f, err // their digests are rarely needed
		}
	}
	return wire.Decode(r.Frame)
}

// judge tells the inbox whether a frame was worth its cost. A client repeats its requests while the group is
// slow. If that made its connection wasteful, it would wait longer and repeat more, and never recover.
func (s *scheduler) judge(r transport.Received, f *wire.Frame, useful bool) {
	s.inbox.Judge(r, useful || pbft.Kind(f.Kind) == pbft.KindRequest && s.forgives(r.From, time.Now()))
}

// isCall reports whether a frame from a client counts towards its share.
func isCall(f *wire.Frame) bool {
	kind := pbft.Kind(f.Kind)
	return kind == pbft.KindRequest || kind == pbft.KindRead || control.ReadsState(f)
}

// admitsAt returns the test of whether a client's share has room for a call. A request that waits
// inside a replica is older than those of the backlog, and comes first.
func (s *scheduler) admitsAt(now time.Time) func(transport.Key, *wire.Frame) bool {
	return func(client transport.Key, f *wire.Frame) bool {
		x := s.shares.accounts[client]
		behind := x != nil && now.Sub(x.heldAt) < competeFor && pbft.Kind(f.Kind) == pbft.KindRequest
		return !behind && s.admits(client, f, now)
	}
}

func (s *scheduler) admits(client transport.Key, f *wire.Frame, now time.Time) bool {
	return s.shares.admitsWork(client, now) && (pbft.Kind(f.Kind) != pbft.KindRequest || s.shares.admits(client, costOf(f), now))
}

// mustWait reports whether a frame that has just come belongs in its client's backlog. A read passes
// only requests that could not begin either, or a client's new reads would starve its older calls.
func (s *scheduler) mustWait(client transport.Key, p parked, to receiver) bool {
	if !isCall(p.frame) {
		return false
	}
	q, now := s.backlogs.byClient[client], time.Now()
	behind := q != nil && (p.isRequest() || q.admitted(s.admitsAt(now)) >= 0)
	return (behind || !s.admitsAt(now)(client, p.frame)) && !to.misses(p.frame)
}

// park puts a call into its client's backlog, if it must wait. A wasteful connection gets
// no further until that is empty, or its junk would be handled outside its time slice.
func (s *scheduler) park(p parked, rank transport.Rank, to receiver) bool {
	client := p.received.From.Key()
	if !s.mustWait(client, p, to) {
		return false
	}
	if pbft.Kind(p.frame.Kind) == pbft.KindRead {
		s.holds(p.received.From, p.frame)
	}
	if q := s.backlogs.byClient[client]; q != nil && slices.ContainsFunc(q.requests, p.repeats) {
		s.judge(p.received, p.frame, false)
	} else if full := s.backlogs.add(client, p); full || rank == transport.Wasteful {
		s.backlogs.byClient[client].held = true
		s.inbox.Hold(client, true)
	}
	return true
}

// forwarded delivers or parks a frame that came through a coordinator, whose link also carries votes
// and cannot be held. It drops what finds no room, or would keep the client's own connections held.
func (s *scheduler) forwarded(client transport.Key, f *wire.Frame, to receiver) {
	p, q := parked{frame: f}, s.backlogs.byClient[client]
	if !s.mustWait(client, p, to) {
		to.deliverForwarded(client, f)
	} else if q == nil || !q.held && !slices.ContainsFunc(q.requests, p.repeats) {
		s.backlogs.add(client, p)
	}
}

// beginRound starts the clock for the work of a round.
func (s *scheduler) beginRound() { s.chargedAt = time.Now() }

// contended reports whether other clients use the node too.
func (s *scheduler) contended(client auth.PublicKey) bool {
	return s.shares.hasRival(s.shares.accounts[transport.Key(client)], s.chargedAt)
}

// charge counts work that a host has just done for a client.
func (s *scheduler) charge(client auth.PublicKey, units int) {
	now := time.Now()
	s.shares.charge(transport.Key(client), units, now.Sub(s.chargedAt), now)
	s.chargedAt = now
}

// chargeFor calls report, whose first charge is for work that took some time outside the loop.
func (s *scheduler) chargeFor(took time.Duration, report func()) {
	s.chargedAt = time.Now().Add(-took)
	report()
	s.chargedAt = time.Now()
}

// release delivers the parked requests that replicas have come to miss since they heard
// from their peers, and for one time slice those that are admitted now.
func (s *scheduler) release(to receiver, heard bool) (count int) {
	deliver := func(client transport.Key, p parked, ok bool) bool {
		if ok {
			count++
			if p.received.From == nil {
				to.deliverForwarded(client, p.frame)
			} else {
				s.judge(p.received, p.frame, to.deliver(p.received, p.frame))
			}
			if s.backlogs.byClient[client] == nil {
				s.inbox.Hold(client, false)
			}
		}
		return ok
	}
	for more := heard; more; {
		more = deliver(s.backlogs.find(to.misses))
	}
	began := time.Now()
	for now, more := began, true; more && now.Sub(began) < clientTime; now = time.Now() {
		s.shares.settle(now)
		more = deliver(s.backlogs.next(s.admitsAt(now)))
	}
	return count
}

// due reports, at the end of a round, whether the next would release a request.
func (s *scheduler) due() bool {
	if len(s.backlogs.turns) == 0 && s.shares.creditor == nil {
		return false
	}
	now := time.Now()
	s.shares.settle(now)
	return slices.ContainsFunc(s.backlogs.turns, func(q *backlog) bool { return q.admitted(s.admitsAt(now)) >= 0 })
}

// fromClient passes a client's frame to a host, and counts it if it is a read or a new request.
// A request that has left the backlog only because a replica misses it is left to count.
func (s *scheduler) fromClient(client transport.Key, f *wire.Frame, to *multihost.Node) (useful bool) {
	thread, number, ok := pbft.RequestOf(f)
	id, now := requestID{thread, number}, time.Now()
	fresh := ok && !s.exempt && s.admits(client, f, now) && s.shares.begin(client, id, costOf(f), now)
	if fresh || !ok && isCall(f) {
		s.shares.visit(client).call(now)
	} else if s.exempt {
		s.shares.visit(client).calledAt = now // clients with expensive calls still yield to it
	}
	s.current = id
	useful = to.Receive(auth.PublicKey(client), f)
	s.current = requestID{}
	if fresh && !useful {
		s.shares.end(client, id, false, now)
	}
	return useful
}

// count adds a request that is pending in a replica to its client's share, however it got there.
// Unless force is set, it reports false if the share has no room.
func (s *scheduler) count(client transport.Key, f *wire.Frame, force bool) bool {
	thread, number, _ := pbft.RequestOf(f)
	id, now := requestID{thread, number}, time.Now()
	if x := s.shares.accounts[client]; x != nil {
		if _, counted := x.requests[id]; (counted || s.exempt) && id == s.current {
			return true
		}
		if !force && !s.admits(client, f, now) {
			x.heldAt = now
			return false
		}
		x.heldAt = time.Time{}
	}
	if s.shares.begin(client, id, costOf(f), now) {
		s.shares.visit(client).call(now)
	}
	return true
}

// toClient returns a request's cost to the quota if the frame is its reply.
func (s *scheduler) toClient(client transport.Key, f *wire.Frame) {
	if thread, number, ok := pbft.RequestOf(f); ok {
		id := requestID{thread, number}
		if latency, ok := s.shares.end(client, id, id != s.current, time.Now()); ok { // an immediate reply is cached, or a refusal
			s.answered(latency)
		}
	} else if x := s.shares.accounts[client]; x != nil && pbft.Kind(f.Kind) == pbft.KindReadAnswer {
		x.answer(time.Now())
	} else if f.Kind == control.Kind { // a refusal by a node that does not host the group
		s.shares.end(client, s.current, false, time.Now())
	}
}

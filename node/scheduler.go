package node

import (
	"slices"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/control"
	"github.com/tagma-db/tagma/internal/multihost"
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

// A client that competes with another may have quotaBytes in flight, and as many again
// for each quotaLatency of the best recent latency: enough to keep the group busy.
const (
	quotaBytes   = 8 << 10
	quotaLatency = 10 * time.Millisecond
	competeFor   = 100 * time.Millisecond // after another client's request
	quotaExpiry  = time.Second            // without a request or a reply, after which nothing counts as in flight
	maxInFlight  = 1024                   // requests tracked for each client
)

// scheduler decides which frames of the inbox a round handles, so that no sender can
// starve another. It applies three limits:
//
//   - Replicas come first, then clients, each for a bounded time slice. Votes and
//     timers therefore never wait long for clients.
//   - Connections that mostly send useless frames come last and share 1% of the time.
//   - A client that exceeds its in-flight quota is paused until it gets replies.
//     A client that is alone has no quota.
//
// Frames that are not taken stay in the inbox, which pushes back on their sender.
// The loop lock guards the scheduler.
type scheduler struct {
	inbox *transport.Inbox
	taken []transport.Received // scratch, at most takeAtOnce

	wasteBudget time.Duration // token bucket of the wasteful connections
	refilledAt  time.Time

	inFlight map[transport.Key]*inFlight // at most one for each allowed key
	paused   map[transport.Key]bool      // likewise
	recent   [2]visit                    // the last two clients that sent requests, newest first
	latency  time.Duration               // the best of recent requests
	current  requestID                   // being delivered
	answered func(time.Duration)         // receives the latency of each request
}

// inFlight is the unanswered requests of one client.
type inFlight struct {
	requests map[requestID]request // at most maxInFlight
	size     int                   // their bytes
	at       time.Time             // of the last request or reply
}

type requestID struct {
	thread pbft.Thread
	number uint64
}

type request struct {
	size  int
	began time.Time
}

type visit struct {
	client transport.Key
	at     time.Time
}

// deliverFunc handles one frame and reports whether it was worth its cost.
type deliverFunc func(transport.Received) (useful bool)

func newScheduler(inbox *transport.Inbox) *scheduler {
	return &scheduler{inbox: inbox, answered: func(time.Duration) {}, inFlight: map[transport.Key]*inFlight{}, paused: map[transport.Key]bool{}}
}

// ready reports whether a round would handle a frame at once. It needs no lock.
func (s *scheduler) ready() bool {
	return s.inbox.Waiting(transport.Preferred) || s.inbox.Waiting(transport.Ordinary)
}

// deferred reports whether frames may become ready as time passes.
func (s *scheduler) deferred() bool { return s.inbox.Waiting(transport.Wasteful) || len(s.paused) > 0 }

// serve delivers the frames of one round, and counts those of well-behaved connections.
func (s *scheduler) serve(deliver deliverFunc) (count int) {
	count = s.slice(transport.Preferred, takeAtOnce, replicaTime, deliver) + s.slice(transport.Ordinary, 1, clientTime, deliver)
	if s.inbox.Waiting(transport.Wasteful) {
		now := time.Now()
		s.wasteBudget, s.refilledAt = min(s.wasteBudget+now.Sub(s.refilledAt)/wasteShare, clientTime), now
		if s.wasteBudget > 0 {
			s.slice(transport.Wasteful, takeAtOnce, s.wasteBudget, deliver)
			s.wasteBudget -= time.Since(now)
		}
	}
	return count
}

// slice delivers frames of one rank in batches, until none is left or the time is up.
func (s *scheduler) slice(rank transport.Rank, batch int, limit time.Duration, deliver deliverFunc) (count int) {
	var began time.Time
	for {
		clear(s.taken)
		s.taken = s.inbox.Take(rank, s.taken[:0], batch)
		count += len(s.taken)
		for _, r := range s.taken {
			s.inbox.Judge(r, deliver(r))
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

// fromClient passes a client's frame to a host, and pauses the client if it is over its quota.
func (s *scheduler) fromClient(client transport.Key, f *wire.Frame, to *multihost.Node) (useful bool) {
	thread, number, ok := pbft.RequestOf(f)
	id, now := requestID{thread, number}, time.Now()
	fresh := ok && s.begin(client, id, len(f.Raw()), now)
	s.current = id
	useful = to.Receive(auth.PublicKey(client), f)
	s.current = requestID{}
	if fresh && !useful {
		s.end(client, id, false, now)
	}
	if s.overQuota(client, now) {
		s.paused[client] = true
		s.inbox.Hold(client, true)
	}
	return useful
}

// toClient returns a request's bytes to the quota if the frame is its reply.
func (s *scheduler) toClient(client transport.Key, f *wire.Frame) {
	if thread, number, ok := pbft.RequestOf(f); ok {
		s.end(client, requestID{thread, number}, true, time.Now())
	} else if f.Kind == control.Kind { // a refusal by a node that does not host the group
		s.end(client, s.current, false, time.Now())
	}
}

// resume unpauses the clients that are within their quota again, and calls wake for each.
func (s *scheduler) resume(wake func()) {
	for client := range s.paused {
		if !s.overQuota(client, time.Now()) {
			delete(s.paused, client)
			s.inbox.Hold(client, false)
			wake()
		}
	}
}

// begin counts a request as in flight, and reports whether it is new.
func (s *scheduler) begin(client transport.Key, id requestID, size int, now time.Time) bool {
	if s.recent[0].client != client {
		s.recent[1] = s.recent[0]
	}
	s.recent[0] = visit{client, now}
	x := s.inFlight[client]
	if x == nil || now.Sub(x.at) > quotaExpiry || len(x.requests) == maxInFlight {
		x = &inFlight{requests: map[requestID]request{}}
		s.inFlight[client] = x
	}
	x.at = now
	if _, known := x.requests[id]; known {
		return false
	}
	x.requests[id] = request{size, now}
	x.size += size
	return true
}

// end stops counting a request that was answered or refused.
func (s *scheduler) end(client transport.Key, id requestID, answered bool, now time.Time) {
	x := s.inFlight[client]
	if x == nil {
		return
	}
	r, known := x.requests[id]
	if !known {
		return
	}
	x.at = now
	x.size -= r.size
	delete(x.requests, id)
	if answered && id != s.current { // an immediate reply was cached, and says nothing of latency
		s.latency = min(now.Sub(r.began), s.latency+s.latency/64+time.Microsecond) // the minimum drifts up
		s.answered(now.Sub(r.began))
	}
}

func (s *scheduler) overQuota(client transport.Key, now time.Time) bool {
	x := s.inFlight[client]
	if x == nil || now.Sub(x.at) > quotaExpiry || x.size < quotaBytes*int(1+s.latency/quotaLatency) {
		return false
	}
	return slices.ContainsFunc(s.recent[:], func(v visit) bool { return v.client != client && now.Sub(v.at) <= competeFor })
}

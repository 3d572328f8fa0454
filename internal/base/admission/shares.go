package admission

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// A request costs its bytes, and as many again as these say.
const (
	requestCost   = 4 << 10 // for its signature and its reply, so that many small requests are not free
	operationCost = 1 << 10 // so that a client gains nothing by packing more operations into a request
)

func (c Call) cost() int { return requestCost + operationCost*c.Operations + len(c.Frame.Raw()) }

// A client that competes with another may have quotaCost in flight, and as much again
// for each quotaLatency of the best recent latency: enough to keep the group busy.
const (
	quotaCost    = 64 << 10
	quotaLatency = 10 * time.Millisecond
	// competeFor is for how long after its last reply a client competes. A distant one is back within that time.
	competeFor = 100 * time.Millisecond
	// quotaExpiry is the time without a request or a reply after which nothing counts as in flight.
	// Some requests get no reply, and must not use up a quota for ever.
	quotaExpiry = time.Second
	// maxInFlight is how many requests a replica's pool holds by default. It bounds the memory for one client's.
	maxInFlight = 4096
	// keyPlaces is a little below the half of those places that the pool lends to one key.
	keyPlaces = maxInFlight/2 - backlogCount
	// maxRivals is the number of recent clients with which one is compared, so that a call costs the same in a large fleet.
	maxRivals = 16
)

const (
	// maxArrears is the cost that a client may catch up on after it has asked for less than others.
	// Without that bound, one that was idle for long could make the others wait for as long.
	maxArrears = 4 * quotaCost
	// A client earns creditFactor times the time that it uses, and that it loses in queues.
	// One that waits for each reply then keeps about half of its rate (TestClientsShareByCost).
	creditFactor = 2
	// maxHeadStart is for how long one client may keep the others waiting, with saved credit or with a burst of scans.
	maxHeadStart = 100 * time.Millisecond
	// paceCost is roughly the cost over which the group's pace is averaged: one largest request, or a full batch.
	paceCost = 4 << 20
)

// shares decides when a client's next call may begin, so that clients share the group
// by cost. It reads no clock. A client that is alone waits only for a place in the pool. Beside others, these rules apply:
//
//   - The in-flight quota gives every client the same window.
//   - A request above quotaCost can overdraw that window, and leaves a debt. As in start-time
//     fair queueing, the next such request waits until the others have been served as much.
//   - Scans and long results leave a debt of time, during which all the client's calls yield to
//     clients with less debt. After such work, it has only one expensive call under way.
//
// A client that waits for each reply leaves the group idle in between, so that waiting for it
// has a price. The group is kept for it for at most twice the time that its requests take, which is
// little if it is nearly idle or distant. Others also wait for at most twice the time that it has
// lost in queues, which is little if the group has capacity to spare.
//
// The first two rules estimate what keeps the group busy. If the node falls quiet all the same, it lends another quota.
// A larger request gets no loan. The node is quiet while its disk or its links work on one, so each would let in the next.
type shares struct {
	accounts map[Key]*account // at most one for each allowed key
	recent   []*account       // that made calls, newest first; at most maxRivals
	latency  time.Duration    // the best of recent requests
	loan     int              // the cost that may begin beyond the clients' shares
	virtual  int64            // the highest start of an answered request

	// The group's pace: it has lately answered requests of cost paid while it was busy for so long.
	busy       time.Duration
	paid       int
	answeredAt time.Time

	creditor  *account // for which a request has been waiting since waitedAt; nil: none
	waitedAt  time.Time
	waitUntil time.Time // when that wait ends at the latest
	idle      bool      // the group has little else to do during it
}

// account is what shares knows of one client.
type account struct {
	work
	repeats repeats

	requests map[RequestID]request // unanswered; at most maxInFlight
	inFlight int                   // their cost
	served   int64                 // the cost of all its requests, on the scale of shares.virtual
	at       time.Time             // of the last request or reply
	sweptAt  time.Time             // when it last gave up old requests
	heldAt   time.Time             // when a replica last had to hold one of its requests back; zero once one is admitted

	credit   time.Duration // earned by its cost, less the time for which the group was kept for it
	lost     time.Duration // earned by its latency above the best, less all that others have waited for it
	patience time.Duration // what a recent request earned: for so long its next one is awaited
	think    time.Duration // the usual time from its last reply to its next request
}

type request struct {
	cost  int
	start int64 // account.served before it
	began time.Time
	first bool // its client had nothing else in flight
}

func newShares() *shares { return &shares{accounts: map[Key]*account{}} }

func (s *shares) quota() int { return quotaCost * int(1+s.latency/quotaLatency) }

// admits reports whether a request of this cost may begin now. After a refusal the caller
// calls settle and asks again, at the latest after retryIn.
func (s *shares) admits(client Key, cost int, now time.Time) bool {
	x := s.accounts[client]
	switch {
	case x == nil:
		return true
	case x.fillsPool(now):
		return false
	case now.Sub(x.at) > quotaExpiry:
		return true
	case s.limitsBurst(x, now):
		return false
	case s.loan > 0 && cost <= s.quota():
		return true
	}
	if x.inFlight >= s.quota() && slices.ContainsFunc(s.recent, func(y *account) bool { return y != x && y.competes(now) }) {
		return false
	}
	if cost < quotaCost {
		return true
	}
	for _, y := range s.recent {
		if x.served-max(y.served, s.virtual-maxArrears) <= quotaCost {
			continue
		}
		if wait := y.awaited(now); wait > 0 {
			if s.creditor == nil {
				s.creditor, s.waitedAt, s.waitUntil = y, now, now.Add(wait)
				s.idle = !slices.ContainsFunc(s.recent, func(z *account) bool { return z != y && z.inFlight >= quotaCost })
			}
			return false
		}
	}
	return true
}

// fillsPool reports whether a replica might refuse the client's next request. The client would then back off, and the node
// might idle meanwhile. Old requests do not count, so that those which get no reply, or whose group is down, cannot
// block the key's others.
func (x *account) fillsPool(now time.Time) bool {
	if len(x.requests) >= keyPlaces && now.Sub(x.sweptAt) >= Tick {
		x.sweptAt = now
		maps.DeleteFunc(x.requests, func(_ RequestID, r request) bool {
			old := now.Sub(r.began) > abandonedAfter
			if old {
				x.inFlight -= r.cost
			}
			return old
		})
	}
	return len(x.requests) >= keyPlaces
}

func (x *account) competes(now time.Time) bool {
	idle := now.Sub(x.at)
	return idle <= competeFor || x.inFlight > 0 && idle <= quotaExpiry
}

// awaited returns for how much longer others may be kept waiting for this client.
func (x *account) awaited(now time.Time) time.Duration {
	switch {
	case !x.competes(now):
		return 0
	case x.inFlight > 0:
		return min(x.credit, x.lost)
	case x.think > x.patience: // it will not be back in time
		return 0
	}
	return min(x.credit, x.lost, x.patience-now.Sub(x.at))
}

// settle charges a wait to the client for which it was.
func (s *shares) settle(now time.Time) {
	if y := s.creditor; y != nil {
		waited := min(now.Sub(s.waitedAt), maxHeadStart)
		if y.lost, s.creditor = y.lost-waited, nil; s.idle {
			y.credit -= waited
		}
	}
}

// retryIn returns when time alone may admit a request that was refused.
func (s *shares) retryIn(now time.Time) time.Duration {
	if s.creditor == nil {
		return Tick
	}
	return min(s.waitUntil.Sub(now), Tick)
}

// begin counts a request as in flight, and reports whether it is new.
func (s *shares) begin(client Key, id RequestID, cost int, now time.Time) bool {
	x := s.visit(client)
	if x.inFlight == 0 {
		x.think += (min(now.Sub(x.at), 2*x.patience) - x.think) / 4
	}
	if x.requests == nil || now.Sub(x.at) > quotaExpiry || len(x.requests) == maxInFlight {
		x.requests, x.inFlight = map[RequestID]request{}, 0
	}
	x.at = now
	if _, known := x.requests[id]; known {
		return false
	}
	start := max(x.served, s.virtual-maxArrears)
	x.requests[id] = request{cost, start, now, x.inFlight == 0}
	x.inFlight, x.served = x.inFlight+cost, start+int64(cost)
	s.loan = max(s.loan-cost, 0)
	return true
}

// visit returns a client's account, which becomes the most recent.
func (s *shares) visit(client Key) *account {
	x := s.accounts[client]
	if x == nil {
		x = &account{}
		s.accounts[client] = x
	}
	at := slices.Index(s.recent, x)
	if at < 0 {
		s.recent = append(s.recent[:min(len(s.recent), maxRivals-1)], x)
		at = len(s.recent) - 1
	}
	copy(s.recent[1:], s.recent[:at])
	s.recent[0] = x
	return x
}

// end stops counting a request. One that was not ordered, such as a duplicate, costs nothing.
// If it was in flight and ordered, end returns its latency.
func (s *shares) end(client Key, id RequestID, ordered bool, now time.Time) (latency time.Duration, ok bool) {
	x := s.accounts[client]
	if x == nil {
		return 0, false
	}
	r, known := x.requests[id]
	if !known {
		return 0, false
	}
	x.at = now
	x.answer(now)
	x.inFlight -= r.cost
	delete(x.requests, id)
	if !ordered {
		x.served -= int64(r.cost)
		return 0, false
	}
	latency = now.Sub(r.began)
	if r.first { // the minimum drifts up, but not to the length of a client's own queue
		s.latency += s.latency / 64
	}
	s.latency = min(latency, cmp.Or(s.latency, latency))
	s.virtual = max(s.virtual, r.start)
	earned := creditFactor * s.timeFor(r, now)
	x.credit, x.patience = min(x.credit+earned, maxHeadStart), max(earned, x.patience-x.patience/4)
	x.lost = min(x.lost+creditFactor*(latency-s.latency), maxDebt)
	return latency, true
}

// timeFor learns the group's pace from an answered request, and returns that request's part of the time.
func (s *shares) timeFor(r request, now time.Time) time.Duration {
	if s.paid > paceCost {
		s.busy, s.paid = s.busy/2, s.paid/2
	}
	s.busy += min(now.Sub(r.began), now.Sub(s.answeredAt), quotaExpiry)
	s.paid, s.answeredAt = s.paid+r.cost, now
	return s.busy * time.Duration(r.cost) / time.Duration(s.paid)
}

package admission

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// testNode is the Driver and the Inbox of a Scheduler. It notes the numbers of the requests that it gets, and 0 for other frames.
type testNode struct {
	*Scheduler[Call]
	t       *testing.T
	queue   *Queue[Call]
	lines   map[Key]*Line[Call]
	conns   map[Key]*Connection
	now     time.Time
	numbers []uint64

	missed  uint64
	renewal uint64
	useless bool
	counts  bool          // delivered calls count towards their shares
	takes   time.Duration // for each frame
}

func newTestNode(t *testing.T) *testNode {
	n := &testNode{t: t, queue: NewQueue(func(Call) int { return 1 }), lines: map[Key]*Line[Call]{}, conns: map[Key]*Connection{}, now: time.Unix(1, 0)}
	n.Scheduler = NewScheduler(n, n)
	return n
}

func (n *testNode) Waiting(rank Rank) bool    { return n.queue.Waiting(rank) }
func (n *testNode) Hold(key Key, held bool)   { n.queue.Hold(key, held) }
func (n *testNode) Judge(c Call, useful bool) { n.lines[c.Client].Judge(useful) }
func (n *testNode) Now() time.Time            { return n.now }
func (n *testNode) Describe(c Call) Call      { return c }
func (n *testNode) DeliverForwarded(c Call)   { n.Deliver(c, c) }
func (n *testNode) Misses(c Call) bool        { return c.Identified && c.ID.Number == n.missed }
func (n *testNode) Renews(c Call) bool        { return c.ID.Number == n.renewal }
func (n *testNode) Parked(Call, Call)         {}
func (n *testNode) Connections(Key) int       { return 1 }

func (n *testNode) Take(rank Rank, into []Call, most int) []Call {
	for range most {
		if c, ok := n.queue.Pop(rank); ok {
			into = append(into, c)
		}
	}
	return into
}

func (n *testNode) Deliver(_, c Call) bool {
	n.now, n.numbers = n.now.Add(n.takes), append(n.numbers, c.ID.Number)
	if n.counts {
		n.FromClient(c, func() bool { return true })
	}
	return !n.useless
}

func newCall(client Key, kind Kind, number uint64) Call {
	c := Call{Frame: wire.Encode(wire.Header{}, fmt.Append(nil, kind, number)), Client: client, Kind: kind}
	if kind == Request {
		c.Identified, c.ID.Number = true, number
	}
	return c
}

// send puts a frame on its client's only connection.
func (n *testNode) send(c Call) {
	if n.lines[c.Client] == nil {
		n.lines[c.Client], n.conns[c.Client] = n.queue.Open(c.Client), &Connection{}
	}
	c.Connection = n.conns[c.Client]
	n.queue.Push(n.lines[c.Client], c)
}

// expect runs rounds for as long as they deliver anything, and checks what they have delivered.
func (n *testNode) expect(when string, want ...uint64) {
	n.t.Helper()
	for n.Ready() || n.Due() {
		n.Serve()
	}
	if !slices.Equal(n.numbers, want) {
		n.t.Fatalf("%s: delivered %v, want %v", when, n.numbers, want)
	}
	n.numbers = nil
}

var heavy, light = Key{1}, Key{2}

// overQuota returns a node to which a client that is over its quota has sent requests, and then a probe.
func overQuota(t *testing.T, requests uint64) *testNode {
	n := newTestNode(t)
	n.shares.begin(light, RequestID{}, 1, n.now)
	n.shares.begin(heavy, RequestID{}, quotaCost, n.now)
	for number := range requests {
		n.send(newCall(heavy, Request, number+1))
	}
	n.send(newCall(heavy, Other, 0))
	return n
}

func TestParkedRequestsWaitUnlessMissed(t *testing.T) {
	n := overQuota(t, 4)
	n.missed = 2
	n.expect("over the quota", 2, 0)
	n.missed = 4
	n.release(true)
	n.expect("once a slot names the last", 4)
	if _, deferred := n.Deferred(); !deferred {
		t.Fatal("the loop would not look again")
	}
	n.Replied(heavy, RequestID{})
	n.expect("after the reply", 1, 3)
}

func TestRequestsBeyondAFullBacklogWaitInTheInbox(t *testing.T) {
	const requests = 3 * backlogCount
	n := overQuota(t, requests)
	n.expect("with a full backlog")
	if left := n.lines[heavy].Len(); left != requests+1-backlogCount {
		t.Errorf("%d frames are left in the inbox", left)
	}
	n.Replied(heavy, RequestID{})
	var all []uint64
	for number := range uint64(requests) {
		all = append(all, number+1)
	}
	n.expect("after the reply", append(all, 0)...)
}

// idle lets time pass, with a round in each tick.
func (n *testNode) idle(ticks int, each func()) {
	for range ticks {
		n.now = n.now.Add(Tick)
		n.BeginRound()
		n.Serve()
		each()
		n.EndRound()
	}
}

func TestQuietNodeLendsAQuotaUnlessItPacesWrites(t *testing.T) {
	n := overQuota(t, backlogCount-1)
	n.counts = true
	n.Serve()
	n.idle(5, n.Paced)
	n.idle(1, func() {})
	n.expect("before it is quiet", 0)
	n.idle(1, func() {})
	var lent []uint64
	for cost := 0; cost < quotaCost; {
		lent = append(lent, uint64(len(lent)+1))
		cost += newCall(heavy, Request, uint64(len(lent))).cost()
	}
	n.expect("once it is quiet", lent...)
}

func TestQuietNodeLendsNothingToALargeRequest(t *testing.T) {
	n, large := overQuota(t, 0), newCall(heavy, Request, 1)
	large.Frame = wire.Encode(wire.Header{}, make([]byte, quotaCost))
	n.send(large)
	n.idle(5, func() {})
	n.expect("while the node is quiet", 0)
	n.Replied(heavy, RequestID{})
	n.expect("after the reply", 1)
}

func TestLongRoundIsNoQuiet(t *testing.T) {
	n := overQuota(t, 1)
	n.idle(5, func() { n.now = n.now.Add(2 * clientTime) })
	n.expect("while the node has other work", 0)
}

// A key that is kept waiting for its scans can neither use a loan nor save it for later.
func TestLoansAreNotSavedUp(t *testing.T) {
	n := overQuota(t, 1)
	n.counts, n.shares.accounts[heavy].burstAt = true, n.now
	n.shares.accounts[light].call(n.now)
	n.idle(10, func() {})
	n.expect("after a burst of scans", 0)
	if n.shares.loan != quotaCost {
		t.Errorf("the loan is %d after a long quiet", n.shares.loan)
	}
	n.shares.accounts[heavy].burstAt = time.Time{}
	n.idle(1, func() {})
	n.send(newCall(heavy, Request, 2))
	n.expect("once its backlog has been empty", 1)
}

func TestLoneKeyWaitsForThePoolUntilItsRequestsAreOld(t *testing.T) {
	n := newTestNode(t)
	n.counts = true
	for number := range uint64(keyPlaces) {
		n.Count(newCall(heavy, Request, 100+number), true)
	}
	n.send(newCall(heavy, Request, 1))
	n.send(newCall(heavy, Request, 2))
	n.idle(int(abandonedAfter/Tick), func() {})
	n.expect("while the pool is full")
	n.Replied(heavy, RequestID{Number: 100})
	n.expect("after a reply", 1)
	n.idle(1, func() {})
	n.expect("when the others have got none", 2)
	if x := n.shares.accounts[heavy]; len(x.requests) != 2 || x.inFlight != 2*newCall(heavy, Request, 1).cost() {
		t.Errorf("%d requests are in flight, of cost %d", len(x.requests), x.inFlight)
	}
}

func TestNodeStartsWithItsFirstOrderedReply(t *testing.T) {
	n, c := newTestNode(t), newCall(heavy, Request, 1)
	n.FromClient(c, func() bool { n.Replied(heavy, c.ID); return false })
	afterCached := n.Starting()
	n.Replied(heavy, RequestID{Number: 2}) // like a renewal, it counts towards no share
	if !afterCached || n.Starting() {
		t.Errorf("starting after a cached reply: %t, and after an ordered one: %t", afterCached, n.Starting())
	}
}

func TestStallDelaysWastefulConnectionsForASecond(t *testing.T) {
	n := newTestNode(t)
	n.useless = true
	for range 2 * WasteLimit {
		n.send(newCall(heavy, Other, 0))
	}
	for n.Ready() {
		n.takes = clientTime
		n.Serve()
	}
	served := func(after, takes time.Duration) bool {
		n.now, n.takes, n.numbers = n.now.Add(after), takes, nil
		n.Serve()
		return len(n.numbers) > 0
	}
	stalled, early, late := served(time.Minute, 3*time.Second), served(900*time.Millisecond, 0), served(200*time.Millisecond, 0)
	if !stalled || early || !late {
		t.Errorf("served at first: %t, 0.9 s after the stall: %t, 1.1 s after it: %t", stalled, early, late)
	}
}

func TestAllCallsOfADebtorWaitInOrder(t *testing.T) {
	n := newTestNode(t)
	n.missed = 3
	future := n.now.Add(time.Hour)
	n.shares.begin(light, RequestID{}, 1, n.now)
	x := n.shares.visit(heavy)
	x.paidAt = future
	for _, c := range []Call{newCall(heavy, Request, 1), newCall(heavy, Read, 1), newCall(heavy, Request, 1), newCall(heavy, Read, 2),
		newCall(heavy, Request, 2), newCall(heavy, Request, 3), newCall(light, Request, 9)} {
		n.Forwarded(c)
	}
	n.expect("in debt", 3, 9)
	x.paidAt = time.Time{}
	n.Forwarded(newCall(heavy, Read, 3))
	n.expect("after the debt", 1, 0, 0, 2, 0)

	x.paidAt = future
	n.shares.begin(heavy, RequestID{}, quotaCost, n.now)
	n.Forwarded(newCall(heavy, Request, 4))
	n.Forwarded(newCall(heavy, Read, 4))
	x.paidAt = time.Time{}
	n.expect("over the quota only", 0)

	// The client's own connections are held until its backlog is empty, so a coordinator may add nothing.
	n.backlogs.byClient[heavy].held = true
	n.Forwarded(newCall(heavy, Request, 5))
	n.Replied(heavy, RequestID{})
	n.expect("while it is held", 4)
}

func TestRelayedRequestsCountTowardsTheShare(t *testing.T) {
	n, c := newTestNode(t), newCall(heavy, Request, 1)
	future := n.now.Add(time.Hour)
	n.shares.begin(light, RequestID{}, 1, n.now)
	x := n.shares.visit(heavy)
	x.paidAt = future
	if n.Count(c, false) || x.inFlight != 0 {
		t.Fatal("a relayed request of a debtor is admitted")
	}
	x.paidAt = time.Time{}
	if n.admitsAt(x.heldAt)(c) {
		t.Error("the backlog overtakes a request that a replica holds back")
	}
	x.paidAt = future
	if !n.Count(c, true) || x.inFlight != c.cost() {
		t.Errorf("a request that others vouch for counts as %d, want %d", x.inFlight, c.cost())
	}
}

func TestConnectionHasFewRenewalsExempted(t *testing.T) {
	var c Connection
	now := time.Unix(1, 0)
	if !c.exempts(now) || c.exempts(now.Add(exemptEvery/2)) || !c.exempts(now.Add(exemptEvery)) {
		t.Error("want one renewal in each period")
	}
}

func TestOnlyTheRenewalIsExempt(t *testing.T) {
	n := overQuota(t, 2)
	n.renewal = 2
	n.expect("over the quota", 2, 0)
	n.FromClient(newCall(light, Request, 3), func() bool { return true })
	if _, counted := n.Replied(light, RequestID{Number: 3}); !counted {
		t.Error("a later request counts towards no share")
	}
}

// A client that reconnects sends its request again, and needs the answer on the new connection.
func TestCopyFromAnotherConnectionIsParkedToo(t *testing.T) {
	n := overQuota(t, 1)
	n.conns[heavy] = &Connection{}
	n.send(newCall(heavy, Request, 1))
	n.expect("over the quota", 0)
	n.Replied(heavy, RequestID{})
	n.expect("after the reply", 1, 1)
}

func TestUselessReadsAreNoRepeats(t *testing.T) {
	n := newTestNode(t)
	n.order(100)
	n.useless = true
	for range WasteLimit + 1 {
		n.send(newCall(heavy, Read, 1))
		n.Serve()
	}
	if n.lines[heavy].Rank() != Wasteful {
		t.Error("useless reads go unnoticed")
	}
}

func TestQueueForgetsAKeyWithItsLastLineAndFrame(t *testing.T) {
	q := NewQueue(func(int) int { return 1 })
	idle, busy := q.Open(light), q.Open(heavy)
	q.Push(busy, 1)
	q.Close(idle)
	q.Close(busy)
	if _, ok := q.Pop(Ordinary); !ok || len(q.sources) != 0 {
		t.Errorf("the frame has stayed: %t; %d keys are left", ok, len(q.sources))
	}
}

func TestRetransmissionsAreForgivenAndAFloodIsNot(t *testing.T) {
	var patient, flooding Connection
	now, forgiven := time.Unix(1, 0), 0
	for range 60 {
		now = now.Add(time.Second)
		if !patient.forgives(now) {
			t.Fatal("a client that repeats a request every second counts as wasteful")
		}
		for range 100 {
			if flooding.forgives(now) {
				forgiven++
			}
		}
	}
	if forgiven > 70 {
		t.Errorf("%d requests of a flood were forgiven in a minute", forgiven)
	}
}

// order has a replica take so many requests of the heavy client, half of which it has fetched from a peer.
func (n *testNode) order(requests int) {
	for number := range uint64(requests) {
		c := newCall(heavy, Request, number+1)
		if number%2 == 0 {
			n.FromClient(c, func() bool { return true })
		} else {
			n.Count(c, true)
		}
		n.Replied(heavy, c.ID)
	}
	n.send(newCall(heavy, Other, 0))
	n.Serve()
}

func TestRequestsEarnABoundedNumberOfRepeats(t *testing.T) {
	for name, c := range map[string]struct{ requests, bytes, want int }{
		"short ones": {10, 100, 10 * repeatsEach},
		"long ones":  {10, 9 * requestCost, repeatsEach},
		"saved up":   {maxRepeats, 100, maxRepeats},
	} {
		n, request := newTestNode(t), newCall(heavy, Request, 1)
		n.order(c.requests)
		request.Frame, n.useless = wire.Encode(wire.Header{}, make([]byte, c.bytes)), true
		n.FromClient(newCall(heavy, Request, 1<<32), func() bool { return false }) // a forged one earns nothing
		repeats := 0
		for ; n.lines[heavy].Rank() != Wasteful; repeats++ {
			n.send(request)
			n.Serve()
		}
		if want := c.want + int(patience.Burst) + WasteLimit + 1; repeats != want {
			t.Errorf("%s: the connection is wasteful after %d repeats, want %d", name, repeats, want)
		}
	}
}

func TestEarnedRepeatsMakeUpForNoJunk(t *testing.T) {
	n, request := newTestNode(t), newCall(heavy, Request, 1)
	n.order(100)
	n.useless = true
	for range WasteLimit + 1 {
		n.send(request)
		n.send(newCall(heavy, Other, 0))
		n.Serve()
	}
	if n.lines[heavy].Rank() != Wasteful {
		t.Error("junk between repeats goes unnoticed")
	}
}

func TestOnlyAFloodOfCopiesOfAParkedRequestIsWaste(t *testing.T) {
	const requests = backlogCount - 1
	n := overQuota(t, requests)
	for _, want := range []Rank{Ordinary, Wasteful} {
		for copies := range uint64(requests * repeatsEach) {
			n.send(newCall(heavy, Request, 1+copies%requests))
			n.Serve()
		}
		if got := n.lines[heavy].Rank(); got != want {
			t.Errorf("the connection has rank %d, want %d", got, want)
		}
	}
}

package session

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// slowPath answers a client's requests in order at a fixed rate, also those that the client has given up.
type slowPath struct {
	*driven
	rate   int // bytes per tick
	stalls bool
	free   message.Ticks
	queue  []transit
	newest uint64 // request on the path
	token  uint64
}

type transit struct {
	*flight
	due message.Ticks
}

func newSlowPath(rate int, stalls bool) *slowPath {
	return &slowPath{driven: newDriven(), rate: rate, stalls: stalls}
}

// run submits as many operations in each tick as offered says, until all have ended.
func (p *slowPath) run(size int, timeout, ticks message.Ticks, offered func(now message.Ticks) int) map[Outcome]int {
	op, outcomes := make([]byte, size), map[Outcome]int{}
	for end := p.now + ticks; p.now < end || p.Pending() > 0; p.wait(1) {
		for i := 0; p.now < end && i < offered(p.now); i++ {
			p.token++
			p.Submit(p.token, op, p.now+timeout)
		}
		if p.stalls && p.now%200 == 0 {
			p.free = max(p.free, p.now) + 50
		}
		for _, f := range p.flight {
			if f.request.Number > p.newest {
				p.free = max(p.free, p.now) + message.Ticks(len(f.ops)*size/p.rate)
				p.newest, p.queue = f.request.Number, append(p.queue, transit{f, p.free})
			}
		}
		for ; len(p.queue) > 0 && p.queue[0].due <= p.now; p.queue = p.queue[1:] {
			p.answer(p.queue[0].flight)
		}
	}
	for _, d := range p.out.Done {
		outcomes[d.Outcome]++
	}
	return outcomes
}

// The path carries one operation in each tick, but stalls for a quarter of the time.
func TestOverloadLeavesNoOutcomeUnknownOnceItIsEvident(t *testing.T) {
	p := newSlowPath(4<<10, true)
	tenfold := func(message.Ticks) int { return 10 }
	got := p.run(4<<10, 500, 2000, tenfold)
	// Some may be sent too late while the queue first fills, and while it empties.
	if got[OutcomeUnknown] > 16 || got[OutcomeDone] < 1700 {
		t.Errorf("%d operations are done and %d unknown, of about 1,850 that the path carries", got[OutcomeDone], got[OutcomeUnknown])
	}
}

func TestBurstThatFitsItsDeadlineIsSentInOrder(t *testing.T) {
	p := newSlowPath(4<<10, false)
	got := p.run(4<<10, 500, 1000, func(now message.Ticks) int {
		if now == 0 {
			return 420
		}
		return int(now % 2)
	})
	if got[OutcomeDone] != int(p.token) {
		t.Errorf("%d of %d operations are done", got[OutcomeDone], p.token)
	}
}

// The first window takes longer than the timeout to deliver.
func TestRequestsThatTimeOutStayInTheWindow(t *testing.T) {
	p := newSlowPath(1<<10, false)
	p.run(8<<10, 38, 1000, func(message.Ticks) int { return 16 })
	if p.free > p.now+200 {
		t.Errorf("the path is busy for %d ticks with requests that nobody waits for", p.free-p.now)
	}
}

func TestWaitingOperationsAreSentAfterAStall(t *testing.T) {
	p := newSlowPath(8<<10, false)
	one := func(message.Ticks) int { return 1 }
	p.run(100<<10, 500, 1, one)
	p.free = p.now + 270
	if got := p.run(100<<10, 500, 6, one); got[OutcomeDone] != 7 {
		t.Errorf("%d of 7 operations are done", got[OutcomeDone])
	}
}

func TestOneReplicaCannotFreeTheWindowOfAnAbandonedRequest(t *testing.T) {
	c := newDriven()
	c.Submit(1, make([]byte, 1<<20), 10)
	c.wait(10)
	for i, from := range []int{3, 3, 0} {
		c.Receive(from, &message.Reply{Session: c.session, Number: 1, Seq: 1}, &c.out)
		if free := c.window.InFlight() == 0; free != (from == 0) {
			t.Errorf("after late reply %d, the window is free: %t", i+1, free)
		}
	}
}

package session

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const leastPlaces = minSharedWindow / minPlace

// blankSigner spares tests with thousands of requests their signatures.
type blankSigner struct{ auth.Signer }

func (blankSigner) Sign([]byte) []byte { return make([]byte, auth.SignatureSize) }

// sharing is the sessions of one client with one group.
type sharing struct {
	window   SharedWindow
	sessions []*driven
	now      message.Ticks
}

// newSharing returns sessions that have each been given one write.
func newSharing(sessions int, deadline message.Ticks) *sharing {
	s, w := &sharing{}, newWorld(4)
	for range sessions {
		c := &driven{Client: NewClient(w.cfg, ClientDefaults(), blankSigner{w.client}, []byte("k"), message.SessionID{1})}
		c.ShareWindow(&s.window)
		c.Submit(1, []byte("put"), deadline)
		s.sessions = append(s.sessions, c)
	}
	return s
}

// run lets ticks pass. Like a driver, it leaves out the sessions that do not want the clock.
// group is called for each request in flight at each tick, and may be nil.
func (s *sharing) run(ticks int, group func(c *driven, f *flight)) {
	for range ticks {
		s.now++
		for _, c := range s.sessions {
			if !c.out.Wake && s.now > 1 {
				continue
			}
			c.Clock(s.now, &c.out)
			for _, f := range slices.Clone(c.flight) {
				if group != nil {
					group(c, f)
				}
			}
			c.Flush(&c.out)
		}
	}
}

func (s *sharing) inFlight() (requests int) {
	for _, c := range s.sessions {
		requests += c.InFlight()
	}
	return requests
}

func (s *sharing) ended(how Outcome) (calls int) {
	for _, c := range s.sessions {
		for _, d := range c.out.Done {
			if d.Outcome == how {
				calls++
			}
		}
	}
	return calls
}

func (s *sharing) requireEmpty(t *testing.T) {
	t.Helper()
	if w := &s.window; w.window.InFlight() != 0 || len(w.line) != 0 {
		t.Errorf("the window still has %d bytes, and %d sessions in line", w.window.InFlight(), len(w.line))
	}
}

func TestExcessOfManySessionsWaitsUnsentAndFailsDefinitely(t *testing.T) {
	const all = 1000
	s := newSharing(all, 50)
	s.run(110, nil)
	if unknown, notDone := s.ended(OutcomeUnknown), s.ended(OutcomeNotDone); unknown != leastPlaces || notDone != all-leastPlaces {
		t.Errorf("%d calls have an unknown outcome, and %d are not done", unknown, notDone)
	}
	s.requireEmpty(t)
}

// The first sessions are run first in each tick, and always have another write.
func TestSessionsTakeTurns(t *testing.T) {
	s := newSharing(3*leastPlaces, 10_000)
	s.run(3*202, func(c *driven, f *flight) {
		if c.now >= f.began+200 { // too late for the window to grow much
			c.answer(f)
			c.Submit(1, []byte("put"), 10_000)
		}
	})
	if at := slices.IndexFunc(s.sessions, func(c *driven) bool { return len(c.out.Done) == 0 }); at >= 0 {
		t.Errorf("session %d has had no turn", at)
	}
}

func TestSharedWindowFillsALongPath(t *testing.T) {
	const all, roundTrip = 1000, 20
	s := newSharing(all, 10_000)
	s.run(5*roundTrip, func(c *driven, f *flight) {
		if c.now >= f.began+roundTrip {
			c.answer(f)
			c.Submit(1, []byte("put"), 10_000)
		}
	})
	if got := s.inFlight(); got != all {
		t.Errorf("%d of %d callers have a request in flight", got, all)
	}
}

func TestRefusedRequestsGiveTheirPlacesUp(t *testing.T) {
	refuse := func(status message.ReplyStatus, replicas int) func(*driven) {
		return func(c *driven) {
			for from := range replicas {
				c.Receive(from, &message.Reply{Session: c.session, Number: 1, Status: status}, &c.out)
			}
		}
	}
	for name, test := range map[string]struct {
		block       func(*driven)
		soon, later int // further requests after 20 ms and 1 s
	}{
		"refused":      {refuse(message.Refused, 2), 1, 1},
		"by one liar":  {refuse(message.Refused, 1), 0, 0},
		"busy":         {refuse(message.Busy, 2), 0, 1},
		"not served":   {(*driven).Resend, 1, 1},
		"in new group": {func(c *driven) { c.Follow(c.cfg) }, 1, 1},
	} {
		s := newSharing(leastPlaces+5, 10_000)
		s.run(1, nil)
		test.block(s.sessions[0])
		s.run(2, nil)
		soon := s.inFlight() - leastPlaces
		s.run(100, nil)
		if later := s.inFlight() - leastPlaces; soon != test.soon || later != test.later {
			t.Errorf("%s: %d further requests were sent soon, and %d later", name, soon, later)
		}
	}
}

func TestCancelledSessionLeavesTheLine(t *testing.T) {
	s := newSharing(leastPlaces+1, 10_000)
	s.run(1, nil)
	last := s.sessions[leastPlaces]
	last.Cancel(func(uint64) bool { return true })
	last.Flush(&last.out)
	s.run(1, (*driven).answer)
	s.requireEmpty(t)
}

func TestWriteAboutToTimeOutGetsNoPlace(t *testing.T) {
	s := newSharing(leastPlaces+1, 100)
	s.run(90, nil)
	s.sessions[0].answer(s.sessions[0].flight[0])
	s.run(10, nil)
	if done := s.sessions[leastPlaces].out.Done; len(done) != 1 || done[0].Outcome != OutcomeNotDone {
		t.Errorf("the write that waited ends with %+v", done)
	}
}

func TestCeilingFallsWhileTheGroupAnswersLateAndThenRises(t *testing.T) {
	s := newSharing(2*leastPlaces, 100_000)
	latency := message.Ticks(1)
	serve := func(c *driven, f *flight) {
		if c.now >= f.began+latency {
			c.answer(f)
			c.Submit(1, []byte("put"), 100_000)
		}
	}
	s.run(10, serve)
	latency = 4 * maxQueueing
	s.run(5*4*maxQueueing, serve)
	if places := s.window.window.InFlight() / minPlace; places < 1 || places > leastPlaces/8 {
		t.Errorf("%d requests are in flight to an overloaded group", places)
	}
	latency = 1
	s.run(20, serve)
	if ceiling := s.window.ceiling / minPlace; ceiling < leastPlaces {
		t.Errorf("the ceiling is still %d requests", ceiling)
	}
}

// newWarm returns idle sessions whose window knows the group's latency.
func newWarm(sessions int) *sharing {
	s := newSharing(sessions, 10_000)
	s.run(2, (*driven).answer)
	for _, c := range s.sessions {
		c.out.Done = nil
	}
	return s
}

func (c *driven) write(size int) {
	c.Submit(1, make([]byte, size), 10_000)
	c.out.Wake = true
}

// The replicas hold the large requests back without a word, which lowers the ceiling.
func TestSmallWritesPassLargeOnesThatArePaced(t *testing.T) {
	answerSmall := func(c *driven, f *flight) {
		if f.isSmall() {
			c.answer(f)
		}
	}
	for name, writer := range map[string]int{"of another session": 1, "of the same session": 0} {
		s := newWarm(2)
		for range 2 {
			s.sessions[0].write(20 << 10)
			s.run(2*maxQueueing, answerSmall)
		}
		if len(s.window.line) != 1 {
			t.Fatal("the second large write does not wait for the first")
		}
		s.sessions[writer].write(1)
		s.run(2, answerSmall)
		if s.ended(OutcomeDone) != 1 {
			t.Errorf("a small write %s waits", name)
		}
	}
}

func TestOnlyOneSmallRequestPassesTheCeiling(t *testing.T) {
	s := newWarm(4)
	s.sessions[0].write(20 << 10)
	s.run(2*maxQueueing, nil)
	for _, c := range s.sessions[1:] {
		c.write(minPlace - 4) // its request is longer than smallBytes
	}
	s.run(2, nil)
	if got := s.inFlight(); got != 2 {
		t.Errorf("%d requests are in flight", got)
	}
}

func TestSlowResultHoldsNoOthersUp(t *testing.T) {
	s := newWarm(2)
	slow := s.sessions[0]
	slow.write(1)
	s.run(1, nil)
	for from := range 2 {
		slow.Receive(from, &message.Reply{Session: slow.session, Number: slow.number, Digest: wire.Digest{1}}, &slow.out)
	}
	s.run(2*maxQueueing, nil)
	s.sessions[1].write(1)
	s.run(1, nil)
	if s.sessions[1].InFlight() != 1 {
		t.Error("a write waits for the result of another session")
	}
}

func TestRequestThatOthersOvertakeSetsNoCeiling(t *testing.T) {
	s := newWarm(2)
	stuck, healthy := s.sessions[0], s.sessions[1]
	stuck.write(1)
	s.run(1, nil)
	healthy.write(1)
	s.run(2*maxQueueing, func(c *driven, f *flight) {
		if c == healthy {
			c.answer(f)
		}
	})
	if s.window.ceiling != 0 {
		t.Errorf("the ceiling is %d bytes", s.window.ceiling)
	}
}

// A slow disk delays every request alike, however few there are. A wait of most of the timeout is never accepted.
func TestCeilingRisesAgainIfFewerRequestsAreNoQuicker(t *testing.T) {
	for name, x := range map[string]struct {
		size    int
		latency message.Ticks
		rises   bool
	}{
		"small writes":     {3, 2 * maxQueueing, true},
		"larger writes":    {minPlace + 1000, 2 * maxQueueing, true},
		"a very slow disk": {3, maxStay + maxQueueing, false},
	} {
		s := newSharing(leastPlaces, 100_000)
		latency := message.Ticks(1)
		serve := func(c *driven, f *flight) {
			if c.now >= f.began+latency {
				c.answer(f)
				c.Submit(1, make([]byte, x.size), 100_000)
			}
		}
		s.run(10, serve)
		latency = x.latency
		s.run(30*int(latency), serve)
		if places := s.inFlight(); (places >= leastPlaces/2) != x.rises {
			t.Errorf("%s: %d requests are in flight", name, places)
		}
	}
}

package admission

import (
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// A client that is alone may have as much under way as it likes; beside another it is
// over its quota soon, until that is answered.
func TestClientsShare(t *testing.T) {
	s, now := newShares(), time.Now()
	over := func(want bool, why string) {
		t.Helper()
		if got := !s.admits(heavy, 1, now); got != want || !s.admits(light, 1, now) {
			t.Fatalf("over: %v, %v, %s", got, !s.admits(light, 1, now), why)
		}
	}
	if !s.begin(heavy, RequestID{Number: 1}, quotaCost, now) || s.begin(heavy, RequestID{Number: 1}, quotaCost, now) {
		t.Fatal("a request counts never, or twice")
	}
	over(false, "alone")
	s.begin(light, RequestID{Number: 1}, 1, now)
	over(true, "beside another")
	s.begin(heavy, RequestID{Number: 2}, 1, now)
	s.end(heavy, RequestID{Number: 3}, true, now)
	over(true, "after an answer to nothing")
	s.end(heavy, RequestID{Number: 1}, true, now.Add(time.Millisecond))
	over(false, "after an answer")
	s.begin(heavy, RequestID{Number: 4}, quotaCost, now)
	s.latency = 2 * quotaLatency
	over(false, "where answers take long")
	s.latency = 0
	now = now.Add(competeFor)
	over(true, "beside another of late")
	s.begin(light, RequestID{Number: 2}, 1, now.Add(2*quotaExpiry))
	now = now.Add(2 * quotaExpiry)
	over(false, "after long without an answer")
	for number := range uint64(3 * maxInFlight) {
		s.begin(heavy, RequestID{Number: number}, 1, now)
	}
	if x := s.accounts[heavy]; len(x.requests) > maxInFlight || x.inFlight != len(x.requests) {
		t.Fatalf("%d requests are told apart, of cost %d", len(x.requests), x.inFlight)
	}
}

// modelClient keeps some requests of puts under way, each of which returns after a round trip.
type modelClient struct {
	requests, puts int
	roundTrip      time.Duration
}

// modelRates returns the puts a second of clients that share a group. The group serves admitted
// requests one after the other, in ten steps each plus one a put, and replies after a further delay.
// The first client starts late, when the others have the group to themselves.
func modelRates(step, delay time.Duration, clients ...modelClient) []float64 {
	warmUp, duration := 8000*step, 24_000*step
	type call struct {
		client   int
		id       RequestID
		admitted bool
		due      time.Duration // of its arrival or, once admitted, of its reply
	}
	var calls []*call
	for i, c := range clients {
		for range c.requests {
			calls = append(calls, &call{client: i, id: RequestID{Thread: [16]byte{byte(len(calls))}}})
			if i == 0 {
				calls[len(calls)-1].due = warmUp
			}
		}
	}
	s, rates, freeAt := newShares(), make([]float64, len(clients)), time.Duration(0)
	for at := time.Duration(0); at < warmUp+duration; at += step {
		now := time.Unix(1, 0).Add(at)
		s.settle(now)
		for _, x := range calls {
			c, key := clients[x.client], Key{byte(x.client)}
			switch cost := requestCost + c.puts*(operationCost+160); {
			case x.due > at:
			case x.admitted:
				s.end(key, x.id, true, now)
				x.admitted, x.due = false, at+c.roundTrip
				if at >= warmUp {
					rates[x.client] += float64(c.puts) / duration.Seconds()
				}
			case s.admits(key, cost, now):
				s.begin(key, x.id, cost, now)
				freeAt = max(freeAt, at) + time.Duration(10+c.puts)*step
				x.admitted, x.due = true, freeAt+delay
			}
		}
	}
	return rates
}

func TestClientsShareByCost(t *testing.T) {
	const ms, fast, slow = time.Millisecond, 50 * time.Microsecond, 300 * time.Microsecond
	honest, heavy := modelClient{1, 64, ms}, modelClient{8, 128, ms}
	for name, c := range map[string]struct {
		step, delay time.Duration
		clients     []modelClient
		kept        []float64 // of its rate when it is alone, at least
	}{
		"1,024 callers":          {fast, 0, []modelClient{honest, heavy}, []float64{0.45, 0.35}},
		"the largest requests":   {fast, 0, []modelClient{honest, {4, 1024, ms}}, []float64{0.45, 0.35}},
		"unequal requests":       {fast, 0, []modelClient{heavy, {4, 1024, ms}}, []float64{0.4, 0.4}},
		"a slow group":           {slow, 0, []modelClient{{1, 64, 6 * ms}, heavy}, []float64{0.45, 0.35}},
		"equals":                 {fast, 0, []modelClient{honest, honest}, []float64{0.55, 0.55}},
		"two that ask for much":  {fast, 0, []modelClient{honest, heavy, heavy}, []float64{0.3, 0.25, 0.25}},
		"a nearly idle client":   {fast, 0, []modelClient{{1, 1, 20 * ms}, heavy}, []float64{0.7, 0.95}},
		"a sequential client":    {fast, 0, []modelClient{{1, 1, ms}, heavy}, []float64{0.15, 0.85}},
		"a distant client":       {fast, 0, []modelClient{{1, 64, 60 * ms}, heavy}, []float64{0.85, 0.9}},
		"members that are apart": {fast, 80 * ms, []modelClient{honest, {2, 128, ms}}, []float64{0.9, 0.9}},
	} {
		for i, rate := range modelRates(c.step, c.delay, c.clients...) {
			kept := rate / modelRates(c.step, c.delay, c.clients[i])[0]
			if kept < c.kept[i] {
				t.Errorf("%s: client %d keeps %.2f of its rate, want %.2f", name, i, kept, c.kept[i])
			}
		}
	}
	if rate := modelRates(fast, 0, heavy)[0]; rate < 0.99*128/(138*50e-6) {
		t.Errorf("a client that is alone gets %.0f puts/s, less than the group can do", rate)
	}
}

func TestBacklogsTakeTurnsAndYieldWhatIsMissed(t *testing.T) {
	b, one := &backlogs[int]{byClient: map[Key]*backlog{}}, func(Key) int { return 1 }
	frame := func(client byte, body []byte) parked[int] {
		return parked[int]{Call: Call{Client: Key{client}, Frame: wire.Encode(wire.Header{}, body)}}
	}
	for _, name := range []string{"a1", "a2", "a3", "b1", "c1", "b2"} {
		b.add(frame(name[0], []byte(name)), one)
	}
	missed, _ := b.find(func(c Call) bool { return string(c.Frame.Body) == "a2" })
	order := []string{string(missed.Frame.Body)}
	for {
		p, ok := b.next(func(c Call) bool { return c.Client[0] != 'c' })
		if !ok {
			break
		}
		order = append(order, string(p.Frame.Body))
	}
	if !slices.Equal(order, []string{"a2", "b1", "a1", "b2", "a3"}) || len(b.byClient) != 1 {
		t.Errorf("served %v; %d clients are left", order, len(b.byClient))
	}
	for count := 1; count <= backlogCount; count++ {
		if b.add(frame(1, nil), one) != (count == backlogCount) {
			t.Fatalf("wrong verdict on a backlog of %d requests", count)
		}
	}
	if !b.add(frame(1, nil), one) || len(b.calls.Of(Key{1})) != backlogCount {
		t.Error("I7: a full backlog grows")
	}
	if !b.add(frame(2, make([]byte, backlogBytes)), one) {
		t.Error("a large request does not fill a backlog")
	}
}

func TestCostCountsOperationsAndBytes(t *testing.T) {
	c := newCall(heavy, Request, 1)
	if c.Operations = 3; c.cost() != requestCost+3*operationCost+len(c.Frame.Raw()) {
		t.Errorf("three operations cost %d", c.cost())
	}
}

package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// besieged is a timed group of correct replicas with a hostile client.
type besieged struct {
	*timed
	key    auth.Signer
	serial uint64 // the hostile client's last number
}

// sessionJudge is a host that knows acknowledgements, and for which one request in the
// keyspace "expensive" uses up a batch.
type sessionJudge struct {
	anyone
	done  map[requestKey]bool
	acked map[message.SessionID]uint64
}

func (j sessionJudge) Judge(q *message.Request, _ int64) Admission {
	if j.done[keyOf(q)] || q.Number <= j.acked[q.Session] {
		return Executed
	}
	return Admissible
}

func (j sessionJudge) execute(requests []*message.Request) (postponed []*message.Request) {
	spent := false
	for _, q := range requests {
		switch {
		case j.Judge(q, 0) != Admissible:
		case spent:
			postponed = append(postponed, q)
		default:
			j.done[keyOf(q)], j.acked[q.Session] = true, max(j.acked[q.Session], q.Acked)
			spent = string(q.Keyspace) == "expensive"
		}
	}
	return postponed
}

func newBesieged(t *testing.T) *besieged {
	g := &besieged{timed: newTimed(t), key: hashSigner{1}, serial: 1 << 40}
	g.disk = func(int) int { return 80 }
	for _, r := range g.all {
		r.EnableAnnouncements()
		r.judge = sessionJudge{done: map[requestKey]bool{}, acked: map[message.SessionID]uint64{}}
	}
	g.host = func(id int, requests []*message.Request) []*message.Request {
		return g.all[id].judge.(sessionJudge).execute(requests)
	}
	return g
}

func (g *besieged) every(millis int, do func()) {
	do()
	g.after(10*millis, func() { g.every(millis, do) })
}

func (g *besieged) next(keyspace string, session byte) message.Request {
	g.serial++
	g.seen[g.serial] = 100 // its execution makes no honest caller ask again
	return message.Request{Keyspace: []byte(keyspace), Session: message.SessionID{2, session}, Number: g.serial}
}

func (g *besieged) send(header message.Request, size int, to ...int) {
	q := message.NewRequest(g.cfg, g.key, header, [][]byte{make([]byte, size)})
	for _, id := range to {
		g.step(id, Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}})
	}
}

// queue gives a replica a request without ending its round.
func (g *besieged) queue(header message.Request, to int) {
	q := message.NewRequest(g.cfg, g.key, header, [][]byte{{0}})
	g.all[to].Step(Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}}, &Effects{})
}

// fill sends new requests until the first of some replicas holds count of them.
func (g *besieged) fill(count int, to ...int) {
	for range count - g.all[to[0]].pool.quota.each[g.key.Public()].count {
		g.send(g.next("k", 0), 1, to...)
	}
}

// sieges are ways of a client to make a correct primary look slow.
var sieges = map[string]func(g *besieged){
	"uses up its quota at the primary with other requests": func(g *besieged) {
		g.every(1, func() { g.fill(g.cfg.Params.ClientCount, 0) })
		g.every(20, func() { g.fill(40, others...) })
	},
	"gives each replica requests of its own": func(g *besieged) {
		g.every(20, func() {
			for id := range g.all {
				g.fill(16, id)
			}
		})
	},
	"gives each replica another request of one number": func(g *besieged) {
		g.every(10, func() {
			q := g.next("k", 0)
			for id := range g.all {
				g.send(q, 1000+id, id)
			}
		})
	},
	"withdraws each number at some replicas": func(g *besieged) {
		g.every(10, func() {
			q := g.next("k", 0)
			empty := message.NewRequest(g.cfg, g.key, q, nil)
			g.step(int(g.serial%4), Received{FromClient, message.Verified{Message: message.New(empty.Frame(), empty)}})
			g.send(q, 1000, 0, 1, 2, 3)
		})
	},
	"acknowledges at the primary what it gives the backups": func(g *besieged) {
		g.disk = func(int) int { return 300 }
		var last message.Request
		acknowledge := func() {
			g.serial += 50
			last = g.next("k", 1)
			last.Acked = last.Number - 1
			g.send(last, 1, 0)
		}
		execute := g.host
		g.host = func(id int, requests []*message.Request) []*message.Request {
			if slices.ContainsFunc(requests, func(q *message.Request) bool { return q.Number == last.Number }) {
				if id == 0 {
					g.after(50, acknowledge)
				}
				for i := uint64(0); i < 50 && id != 0; i++ { // at the last moment at which they are admissible
					g.queue(message.Request{Keyspace: last.Keyspace, Session: last.Session, Number: last.Acked - i}, id)
				}
			}
			return execute(id, requests)
		}
		acknowledge()
		g.every(25, func() { g.send(g.next("k", 0), 1, 0, 1, 2, 3) }) // the oldest request stays admissible
	},
	"gives only the primary a request of each of many keys": func(g *besieged) {
		g.disk = func(int) int { return 10 }
		g.every(10, func() {
			g.key = hashSigner{2, byte(g.serial)}
			g.send(g.next("k", 0), 1, 0)
		})
	},
	"gives the primary its oldest request behind expensive ones": func(g *besieged) {
		g.disk = func(int) int { return 400 }
		oldest, execute := g.next("k", 0), g.host
		g.send(oldest, 1, others...)
		g.after(150, func() {
			for range 50 { // in one round, so that they share a batch
				q := g.next("expensive", 0)
				g.queue(q, 0)
				g.send(q, 1, others...)
			}
		})
		g.host = func(id int, requests []*message.Request) []*message.Request {
			if id == 0 && len(requests) >= 50 { // it joins them when they are postponed
				g.queue(oldest, 0)
			}
			return execute(id, requests)
		}
	},
}

// No replica leaves a correct primary, whatever a client sends to whom [I9].
func TestClientDeposesNoPrimary(t *testing.T) {
	testenv.FullTier(t)
	for name, attack := range sieges {
		t.Run(name, func(t *testing.T) {
			g := newBesieged(t)
			attack(g)
			done := g.run(2, 3)
			for id, r := range g.all {
				if r.view != 0 || done < 10 {
					t.Fatalf("I9: replica %d is in view %d, after %d honest requests", id, r.view, done)
				}
			}
		})
	}
}

// A hostile client is no excuse for a primary that censors or delays an honest one [I9].
func TestClientShieldsNoPrimary(t *testing.T) {
	testenv.FullTier(t)
	for name, attack := range sieges {
		for _, millis := range []int{400, 60_000} {
			g := newBesieged(t)
			due := map[uint64]int{}
			g.withholds = func(id int, in Input) bool {
				m, ok := in.(Received)
				if !ok || id != 0 {
					return false
				}
				q, ok := m.Message.Request()
				if !ok || q.Client != g.client.Public() {
					return false
				}
				if due[q.Number] == 0 {
					due[q.Number] = g.now + 10*millis
					g.after(10*millis, func() { g.step(id, in) })
				}
				return g.now < due[q.Number]
			}
			attack(g)
			if done := g.run(2, 2); g.all[2].view != 1 || done == 0 {
				t.Errorf("I9: a client %s, and the primary holds honest requests for %d ms: view %d, after %d of them", name, millis, g.all[2].view, done)
			}
		}
	}
}

// What a faulty backup forwards takes at most one more quota of each client [I7].
func TestForwardedRequestsAreBounded(t *testing.T) {
	w := newUnverifiedWorld(4)
	p := w.cfg.Params
	p.ClientCount, p.PendingCount = 4, 32
	r := w.replica(0, &p)
	var e Effects
	for key := range byte(10) {
		w.client = hashSigner{key}
		for number := range uint64(20) {
			r.Step(Received{2, w.msg(t, w.request(number+1, 1).Frame())}, &e)
		}
		if got, want := len(r.pool.byKey), min(2*p.ClientCount*int(key+1), p.PendingCount); got != want {
			t.Fatalf("I7: %d requests of %d clients are pending, want %d", got, key+1, want)
		}
	}
}

// A request gives way to those of its own client only as often as the primary can hold some [I9].
func TestRequestYieldsToItsOwnClientWithinABound(t *testing.T) {
	w := newUnverifiedWorld(4)
	r, victim := w.replica(1, nil), w.request(1, 1)
	r.Step(Received{FromClient, w.msg(t, victim.Frame())}, &Effects{})
	for turn := range 4*r.p.ClientCount + 2 {
		r.pool.executed(message.Seq(turn+1), []*message.Request{w.request(uint64(turn+2), 1), victim}, r.judgeNow, r.monitor.requestExecuted)
		if e := r.pool.requeue(victim, 1); e.fair != (turn > 0 && turn <= 4*r.p.ClientCount) {
			t.Fatalf("I9: postponement %d is fair: %t", turn+1, e.fair)
		}
	}
}

// Enough keys can fill every pool with different requests. Another client is still served [I9].
func TestFullPoolsStarveNoClient(t *testing.T) {
	g := newBesieged(t)
	for _, r := range g.all {
		r.p.ClientCount, r.p.PendingCount = 8, 64
	}
	full := false
	fill := func(to ...int) {
		for key := range byte(8) {
			g.key = hashSigner{2, key}
			g.fill(8, to...)
		}
		full = full || len(g.all[0].pool.byKey) >= g.all[0].p.PendingCount-g.all[0].pool.quota.reserved()
	}
	g.every(1, func() { fill(0) })
	g.every(20, func() { fill(others...) })
	for second := range 3 {
		done := g.run(1, 1)
		if done < 10 {
			t.Errorf("I9: %d honest requests in second %d", done, second)
		}
	}
	if !full {
		t.Error("the primary's pool was never full")
	}
}

func TestForwardedBytesAreBounded(t *testing.T) {
	w := newUnverifiedWorld(4)
	p := w.cfg.Params
	p.ClientSize = 3 * len(w.request(1, 1000).Frame().Raw())
	r := w.replica(0, &p)
	for number := range uint64(20) {
		r.Step(Received{2, w.msg(t, w.request(number+1, 1000).Frame())}, &Effects{})
	}
	if got := r.pool.quota.total.size; got != 2*p.ClientSize {
		t.Errorf("I7: %d bytes of one client are pending, want two quotas of %d", got, p.ClientSize)
	}
}

// The primary is not charged for a request that the backup's rate limit has kept from it [I9].
func TestThrottledForwardIsNotTimed(t *testing.T) {
	c := newCongested(t)
	q := c.request(1, 1)
	c.give(FromClient, q.Frame())
	c.r.monitor.period.probation = true
	for c.r.admission.forward(c.now, 0, q.Frame()) == VerdictAccept {
		continue
	}
	c.r.sampleRequests()
	c.wait(1)
	if at, waits := c.r.pool.find(q).forwarded, c.r.monitor.period.all.waits; at != c.now || waits != 0 {
		t.Errorf("I9: the request counts as forwarded at tick %d, want %d, and has waited for %d", at, c.now, waits)
	}
}

package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

var everyone = []int{0, 1, 2, 3}

// newCrowded returns a besieged group with fair ordering, whose limits are small enough to be reached cheaply.
func newCrowded(t *testing.T) *besieged {
	g := newBesieged(t)
	g.disk = func(int) int { return 300 }
	for _, r := range g.all {
		r.EnableFairOrdering()
		r.p.Window, r.p.BatchCount, r.p.BatchSize, r.p.ClientCount, r.p.PendingCount = 8, 4, 4000, 16, 256
	}
	return g
}

// crowd has each of 24 keys keep its quota used up at some replicas.
func (g *besieged) crowd(keyspace string, size int, to ...int) {
	g.every(20, func() {
		for key := range byte(24) {
			g.key = hashSigner{3, key}
			for pool := &g.all[to[0]].pool; !pool.quota.full(g.key.Public(), 2*size+500); {
				g.send(g.next(keyspace, 0), size, to...)
			}
		}
	})
}

// slowExecution makes a replica deaf for some milliseconds after each expensive batch.
func (g *besieged) slowExecution(millis ...int) {
	execute, until := g.host, make([]int, len(g.all))
	g.host = func(id int, requests []*message.Request) []*message.Request {
		if slices.ContainsFunc(requests, func(q *message.Request) bool { return string(q.Keyspace) == "expensive" }) {
			until[id] = max(until[id], g.now) + 10*millis[id]
		}
		return execute(id, requests)
	}
	g.withholds = func(id int, in Input) bool {
		if m, ok := in.(Received); g.now >= until[id] || ok && m.From == FromClient {
			return false
		}
		if _, ok := in.(Clock); !ok {
			g.after(until[id]-g.now, func() {
				g.step(id, Clock{1 + message.Ticks(g.now/100), 10_000 + int64(g.now/10)})
				g.step(id, in)
			})
		}
		return true
	}
}

// censor keeps the requests of one client from the first primary.
func (g *besieged) censor(client auth.PublicKey) {
	before := g.withholds
	g.withholds = func(id int, in Input) bool {
		if m, ok := in.(Received); ok && id == 0 {
			if q, ok := m.Message.Request(); ok && q.Client == client {
				return true
			}
		}
		return before != nil && before(id, in)
	}
}

// crowds are ways of many keys to overload a group.
var crowds = map[string]func(g *besieged){
	"fill every pool": func(g *besieged) { g.crowd("k", 1, everyone...) },
	"fill the primary's pool with other requests": func(g *besieged) {
		g.crowd("k", 1, 0)
		g.crowd("k", 1, others...)
	},
	"fill each pool with requests of its own": func(g *besieged) {
		for id := range g.all {
			g.crowd("k", 1, id)
		}
	},
	"fill each batch with one request": func(g *besieged) { g.crowd("k", 3000, everyone...) },
	"fill the primary's batches with other requests": func(g *besieged) {
		g.crowd("k", 3000, 0)
		g.crowd("k", 3000, others...)
	},
	"use up each batch": func(g *besieged) { g.crowd("expensive", 1, everyone...) },
	"use up each batch with other requests": func(g *besieged) {
		g.crowd("expensive", 1, 0)
		g.crowd("expensive", 1, others...)
	},
	"use up batches that the primary executes last": func(g *besieged) {
		g.slowExecution(70, 40, 40, 40)
		g.disk = func(int) int { return 10 }
		g.crowd("expensive", 1, everyone...)
	},
}

// Many keys neither end the view of a correct primary nor starve another client [I9].
func TestCrowdDeposesNoPrimary(t *testing.T) {
	testenv.FullTier(t)
	for name, attack := range crowds {
		g := newCrowded(t)
		attack(g)
		done := g.run(1, 8)
		for id, r := range g.all {
			if r.view != 0 || done < 2 {
				t.Errorf("I9: keys %s: replica %d is in view %d, after %d honest requests", name, id, r.view, done)
				break
			}
		}
	}
}

// A request that waits its turn behind those of other keys is not held against the primary [I9].
func TestRationedQueueDeposesNoPrimary(t *testing.T) {
	g := newCrowded(t)
	crowds["use up each batch"](g)
	if g.run(1, 3); g.all[1].view != 0 {
		t.Errorf("I9: view %d after 3 s", g.all[1].view)
	}
}

// Batches that take longer than the view timeout of 500 ms end no view, even if the replicas differ in speed.
// Only a primary that falls more than four timeouts behind its backups is replaced, like any slow one [I9].
func TestLongBatchesDeposeNoPrimary(t *testing.T) {
	testenv.FullTier(t)
	for _, millis := range [][]int{{1500, 1500, 1500, 1500}, {700, 700, 1000, 1000}, {700, 1000, 1000, 1000}, {1200, 700, 900, 1400}} {
		g := newCrowded(t)
		g.slowExecution(millis...)
		g.disk = func(int) int { return 10 }
		g.crowd("expensive", 1, everyone...)
		done := g.run(1, 60)
		for id, r := range g.all {
			if r.view != 0 || done == 0 {
				t.Errorf("I9: with batches of %v ms, replica %d is in view %d, after %d honest requests", millis, id, r.view, done)
			}
		}
	}
}

// Overload is no excuse for censorship [I9].
func TestCrowdShieldsNoPrimary(t *testing.T) {
	testenv.FullTier(t)
	for name, attack := range crowds {
		g := newCrowded(t)
		attack(g)
		g.censor(g.client.Public())
		for g.done == 0 && g.now < 200_000 {
			g.run(1, 1)
		}
		if g.done == 0 || g.all[2].view != 1 {
			t.Errorf("I9: keys %s, and the primary censors a client: view %d, after %d of its requests", name, g.all[2].view, g.done)
		}
	}
}

// A full window excuses only a bounded number of slots, and the search for vouchers excuses none [I9].
func TestSlowPrimaryGainsNothingFromFairOrdering(t *testing.T) {
	testenv.FullTier(t)
	for name, lie := range hiding {
		l := newLying(t)
		for _, r := range l.all {
			r.EnableAnnouncements()
			r.EnableFairOrdering()
		}
		lie(l)
		l.run(1, 3)
		if l.all[1].view != 1 {
			t.Errorf("I9: a primary that %s: view %d after 3 s", name, l.all[1].view)
		}
	}
}

// While batches are rationed, a correct primary begins them in the order that its backups check. A request
// that only follows in a batch, and is postponed, does not cost its client the turn [I9].
func TestClientsBeginRationedBatchesInTurn(t *testing.T) {
	const clients = 4
	w := newUnverifiedWorld(4)
	pool := newRequestPool(&w.cfg.Params, 4)
	submit := func(client byte, now message.Ticks) {
		w.client = hashSigner{3, client}
		pool.add(w.request(uint64(now), 1), now, FromClient)
	}
	for client := range byte(clients) {
		submit(client, message.Ticks(client+1))
	}
	for i := range byte(3 * clients) {
		seq, now := message.Seq(i+1), message.Ticks(clients+i+1)
		picked := pool.pick(2, 1<<20, turn{seq: seq, rationing: true}, func(*entry) bool { return true })
		head, postponed := picked[0].request, picked[1].request
		if head.Client != (hashSigner{3, i % clients}).Public() {
			t.Fatalf("I9: client %d does not begin slot %d", i%clients, seq)
		}
		pool.executed(seq, []*message.Request{head, postponed}, func(*message.Request) Admission { return Admissible }, func(auth.PublicKey) {})
		pool.requeue(postponed, now)
		submit(i%clients, now)
	}
}

// The slots that were in flight when the rationing began cannot keep to its order. A backup holds the
// postponements in those against nobody, and the later ones against the primary [I9].
func TestPostponementsCountOnceTheWindowHasDrained(t *testing.T) {
	for _, ownClient := range []bool{false, true} {
		w := newUnverifiedWorld(4)
		r, victim := w.replica(1, nil), w.request(1, 1)
		r.EnableFairOrdering()
		r.Step(Received{FromClient, w.msg(t, victim.Frame())}, &Effects{})
		r.pool.find(victim).due = r.dueSlot() // it has been handed over
		r.CostLimitReached(1)
		if !ownClient {
			w.client = hashSigner{3}
		}
		postpone := func(seq message.Seq) *entry {
			batch := []*message.Request{w.request(uint64(seq), 1), victim}
			r.justifySlot(seq, batch)
			r.pool.executed(seq, batch, r.judgeNow, r.monitor.requestExecuted)
			return r.pool.requeue(victim, 1)
		}
		for seq := message.Seq(2); seq <= 1+r.p.Window; seq++ {
			if e := postpone(seq); !e.fair || e.yields > 0 {
				t.Fatalf("I9: own client %t, slot %d: fair %t, after %d yields", ownClient, seq, e.fair, e.yields)
			}
		}
		if e := postpone(2 + r.p.Window); e.fair != ownClient {
			t.Errorf("I9: own client %t: the first postponement after the window is fair: %t", ownClient, e.fair)
		}
	}
}

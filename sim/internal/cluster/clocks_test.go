package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// whileAhead runs something with the clocks of some nodes half an hour ahead.
func (w *world) whileAhead(nodes []*node, do func()) {
	w.whileAheadBy(jump, nodes, do)
}

func (w *world) whileAheadBy(lead millis, nodes []*node, do func()) {
	shiftClocks(nodes, lead)
	w.sleep(followJump)
	do()
	shiftClocks(nodes, -lead)
	w.sleep(second)
}

// clocksWereAhead has a client write while all clocks are ahead.
func (w *world) clocksWereAhead(c *client) {
	c.do(increment)
	w.whileAhead(w.nodes, func() { c.do(increment) })
}

func oneGroup(settings ...string) setup {
	return setup{nodes: 5, groups: [][]int{firstFour}, keyspaces: 1, settings: settings}
}

// grant makes a lease of 10 s.
func (c *client) grant() {
	c.do(func(_ *client, unique int64) kv.Op { return kv.Grant{ID: unique, TTL: 10} })
}

func (k *keyspace) leased() bool { return kv.Machine{}.Due(k.rows) != 0 }

// requireExpiry requires that the only lease ends between two times from now, without any request.
func (k *keyspace) requireExpiry(earliest, latest millis) {
	k.w.sleep(earliest)
	k.w.require(k.leased(), "lease: a lease of %s ended early", k.name)
	k.w.within(latest-earliest, "a lease to expire", func() bool { return !k.leased() })
}

func TestLeasesExpireAfterAClockJump(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(oneGroup("probe-interval", "1h"))
		k := w.truth.spaces[0]
		c := w.user(k)
		for range 2 {
			w.clocksWereAhead(c)
			c.grant()
			k.requireExpiry(9900, 12*second)
		}
		w.whileAhead(w.nodes, c.grant)
		w.hold(firstFour...)
		w.release()
		k.requireExpiry(8900, 12*second)
	})
}

// Whichever group was ahead, no clock of a keyspace goes back and no lease is cut short or kept.
func TestMovesAfterAClockJump(t *testing.T) {
	testenv.Slow(t)
	for name, ahead := range map[string][]int{"source": {1}, "target": {2}, "both": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			runScript(t, func(w *world) {
				w.found(apart())
				k, resident := w.truth.spaces[0], w.truth.spaces[1]
				clients := []*client{1: w.user(k), 2: w.user(resident)}
				for _, id := range ahead {
					w.whileAhead(w.nodes[4*id:4*id+4], func() { clients[id].do(increment) })
				}
				clients[1].grant()
				clients[2].grant()
				w.move(k, 2)
				w.within(3*second, "the move", func() bool { return w.truth.settled && k.owner.id == 2 })
				resident.requireExpiry(8*second, 12*second)
				k.requireExpiry(0, 8*second)
				clients[1].do(increment)
				w.move(k, 0)
				w.within(3*second, "the next move", func() bool { return w.truth.settled && k.owner.id == 0 })
				clients[1].grant()
				k.requireExpiry(9900, 17*second)
			})
		})
	}
}

func TestGrowthAfterAClockJump(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(oneGroup())
		w.clocksWereAhead(w.user(w.truth.spaces[0]))
		w.configure("rebalance", "on")
		w.within(10*second, "rebalancing", func() bool { return w.truth.settled })
		w.require(w.Coverage["directory cancelled"] == 0 && w.Coverage["directory moved"] > 0, "moves were cancelled")
	})
}

func TestEvictionAfterAClockJump(t *testing.T) {
	for _, when := range []string{"during the jump", "afterwards"} {
		t.Run(when, func(t *testing.T) {
			runScript(t, func(w *world) {
				w.found(oneGroup("probe-interval", "1s", "evict-after", "5s"))
				c := w.user(w.truth.spaces[0])
				die := func() {
					w.destroy(3)
					w.await("the node to be recorded as down", func() bool { return w.truth.dir.Nodes[3].DownSince != 0 })
				}
				if when == "afterwards" {
					w.clocksWereAhead(c)
					die()
				} else {
					w.whileAhead(w.nodes, die)
				}
				evicted := func() bool { return w.truth.dir.Nodes[3].State == directory.Evicted }
				w.require(!w.runUntil(3*second, evicted), "health: a node was evicted early")
				w.within(6*second, "the eviction", evicted)
			})
		})
	}
}

// What group 0 has dated during the jump must not last until the clocks get there again.
func TestHoldsRotationsAndProposalsAfterAClockJump(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(overlapping())
		k := w.truth.spaces[0]
		early := w.propose(&directory.MoveKeyspace{Keyspace: k.name, Target: 0})
		early.Expires = startWall + jump/2
		early.Sign(w.operators[0])
		w.whileAhead(w.nodes, func() {
			w.rotate(5)
			w.order(control.EncodeOp(0, &control.Backup{HoldMillis: 1000}))
		})
		w.sleep(directory.MaxHold + 2*second)
		refusal := w.submit(early)
		w.require(refusal == "", "a move after the jump: %s", refusal)
		w.require(w.truth.dir.Nodes[5].KeySince <= startWall+w.now, "a key is dated in the future")
	})
}

// The jump outlasts every session, also those in which members make their statements.
func TestNewSessionsAfterAClockJumpOfAYear(t *testing.T) {
	testenv.Slow(t)
	runScript(t, func(w *world) {
		w.found(oneGroup("probe-interval", "100ms"))
		down := func() bool { return w.truth.dir.Nodes[4].DownSince != 0 }
		w.hold(4)
		w.await("a node to be recorded as down", down)
		w.whileAheadBy(8760*3600*second, w.nodes, func() {
			w.release()
			w.within(2*second, "a statement during the jump", func() bool { return !down() })
		})
		k := w.truth.spaces[0]
		w.user(k).grant()
		k.requireExpiry(9900, 12*second)
		w.configure("rebalance", "on")
		w.within(10*second, "rebalancing", func() bool { return w.truth.settled })
	})
}

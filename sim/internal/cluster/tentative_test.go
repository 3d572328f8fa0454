package cluster

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// writer founds a cluster, and returns a client of group 1 that accepts tentative replies.
func (w *world) writer(s setup) *client {
	w.found(s)
	c := w.user(w.truth.spaces[0])
	c.do(increment)
	w.sleep(2 * second)
	return c
}

// uncommitted has a write accepted that no replica executes during the next 100 ms.
func (w *world) uncommitted(k *keyspace, write func()) {
	w.sleep(2 * second)
	w.net.drop = func(_, _ *node, f *wire.Frame) bool {
		return f.Group == k.owner.id && message.Kind(f.Kind) == message.KindCommit
	}
	write()
	w.within(100, "a tentative result", func() bool { return k.behind })
	w.after(100, func() { w.net.drop = nil })
}

// afterAcceptance is what may follow a write that has executed nowhere. The checkers require that it
// executes with the accepted slot and result, and that reads and watches show it [I5] [I8].
var afterAcceptance = map[string]func(*world, *client){
	"a read":  func(w *world, c *client) { w.user(c.space).do(readAll) },
	"a write": func(_ *world, c *client) { c.do(increment) },
	"a watch": func(w *world, c *client) {
		c.seen = c.space.revision()
		want := c.seen + 1
		c.watch()
		w.await("the news", func() bool { return c.seen == want })
	},
	"a power loss without clients": func(w *world, c *client) {
		c.close()
		w.hold(4, 5, 6, 7)
		w.release()
	},
	"the loss of the primary": func(w *world, _ *client) { w.hold(w.primaryOf(1)) },
	"a move":                  func(w *world, c *client) { w.move(c.space, 2) },
	"the end of the epoch":    func(w *world, _ *client) { w.wipe(5) },
	"a recovery by hand": func(w *world, _ *client) {
		w.destroy(4)
		w.destroy(5)
		w.command(&directory.Condemn{Group: 1})
		w.refound(w.truth.dir.Groups[1])
	},
	"a recovery by the nodes": func(w *world, _ *client) {
		w.destroy(4)
		w.destroy(5)
		w.command(&directory.Recover{Groups: []directory.Replacement{{Group: 1, Survivors: []int{6, 7}, Members: []int{0, 1, 6, 7}}},
			Concessions: directory.Concessions{Destroyed: []int{4, 5}}})
	},
}

func (w *world) primaryOf(group uint64) int {
	nodes := w.truth.dir.Groups[group].Seats.Nodes
	return nodes[slices.IndexFunc(nodes, func(id int) bool { return w.nodes[id].core.Replica(group).Host.Plane().Turn() == 0 })]
}

func playTentative(t *testing.T, name string, script func(*world)) {
	t.Run(name, func(t *testing.T) {
		if r := play(script, 1, nil); r.Violation != "" {
			t.Error(r.Violation)
		}
	})
}

func TestTentativeWriteSurvives(t *testing.T) {
	for name, then := range afterAcceptance {
		playTentative(t, name, func(w *world) {
			c := w.writer(apart())
			w.uncommitted(c.space, func() { c.begin(increment) })
			then(w, c)
			w.await("the write to execute", w.truth.acceptedAreExecuted)
		})
	}
	playTentative(t, "a split", func(w *world) {
		w.found(withTable(apart()))
		x := w.newTable(1, 1, nil)
		x.fill(12, 600)
		w.uncommitted(x.root(), func() { x.fill(1, 10) })
		x.order(x.root(), 2)
		w.await("the switch", func() bool { return w.Coverage["shards split"] > 0 })
		x.audit()
	})
	playTentative(t, "a transaction and a restore", func(w *world) {
		r := w.newRestoration(apart())
		x, a := r.tellers[0], r.accounts[0]
		w.uncommitted(x.locate(a), func() { x.touch(a, nil) })
		w.command(&r.command)
		x.snapshot(true, nil)
		x.run(3, 0, x.pay)
		r.uploadAll(r.planned...)
		r.steer(directory.CompleteRestore)
		r.awaitEnd()
		r.audit()
	})
}

// A result that only the primary has computed is dropped, and nobody holds that against it [I6].
func TestTentativeResultIsDropped(t *testing.T) {
	playTentative(t, "after a view change", func(w *world) {
		c := w.writer(apart())
		primary, other := w.nodes[w.primaryOf(1)], w.user(c.space)
		view := primary.core.Replica(1).Host.Report().View
		w.net.drop = func(from, to *node, f *wire.Frame) bool {
			switch r := wire.NewReader(f.Body); message.Kind(f.Kind) {
			case message.KindRequest: // the backups get the other client's first, and the primary never does
				return to == primary && message.ThreadOf(f) == message.Thread(other.session)
			case message.KindPrepare:
				return to != primary && message.View(r.U64()) == view
			}
			return from == primary && message.Kind(f.Kind) == message.KindViewChange
		}
		other.begin(increment)
		w.sleep(10)
		c.do(increment)
		w.await("the write to execute", w.truth.acceptedAreExecuted)
		w.require(w.Coverage["tentative results dropped"] > 0, "no result was dropped")
	})
}

// countReplies runs a closed loop, and returns how many replies of each kind were sent for it.
func (c *client) countReplies(rounds int) (tentative, final int) {
	c.w.net.drop = func(_, _ *node, f *wire.Frame) bool {
		if message.IsTentative(f) {
			tentative++
		} else if message.Kind(f.Kind) == message.KindReply {
			final++
		}
		return false
	}
	for range rounds {
		c.do(increment)
	}
	c.w.sleep(second)
	return tentative, final
}

func TestTentativeCosts(t *testing.T) {
	playTentative(t, "message delays", func(w *world) {
		c := w.writer(apart())
		w.net.delay = 40
		for silent, delays := range []millis{4, 4, 5} {
			asked := false
			w.net.drop = func(from, to *node, f *wire.Frame) bool {
				return from == nil && asked || to == nil && from.id < 4+silent // no retransmission helps
			}
			c.begin(increment)
			asked = true
			w.within(delays*w.net.delay+30, "the result", c.idle)
			w.sleep(2 * second)
		}
	})
	playTentative(t, "a busy group", func(w *world) {
		c := w.writer(apart())
		c.do(slices.Repeat([]workload{increment}, 64)...)
		for range 8 {
			c.run(increment, 20, 0)
		}
		before := w.Coverage["tentative results computed"]
		w.sleep(200)
		extra := w.Coverage["tentative results computed"] - before
		w.require(extra == 0, "%d operations ran twice", extra)
	})
}

package cluster

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

// halfSilence makes a node cast no votes, and answer only every second clock poll of another.
func (w *world) halfSilence(faulty, victim *node) {
	faulty.liar = &liar{n: faulty}
	polls := 0
	w.net.drop = func(from, to *node, f *wire.Frame) bool {
		if from == faulty && to == victim && carries(f, &control.Clock{}) {
			polls++
			return polls%2 == 1
		}
		return from == faulty && !carries(f, &control.Clock{})
	}
}

// tenWrites returns how long they take, one after the other.
func (c *client) tenWrites() millis {
	began := c.w.now
	for range 10 {
		c.do(increment)
	}
	return c.w.now - began
}

// Every write needs the vote of the paused host, and begins as soon as that resumes.
func TestWritesGoOnAfterAPauseBesideAHalfSilentMember(t *testing.T) {
	for _, pause := range []millis{3 * second, 10 * second, 40 * second} {
		t.Run(fmt.Sprint(pause), func(t *testing.T) {
			runScript(t, func(w *world) {
				w.wrongClocks = true
				w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1})
				c := w.user(w.truth.spaces[0])
				c.do(increment)
				w.sleep(5 * second)
				w.halfSilence(w.nodes[3], w.nodes[2])
				w.nodes[2].suspend(pause)
				w.sleep(pause)
				took := c.tenWrites()
				t.Logf("ten writes took %d ms", took)
				w.require(took <= 2*second, "I9: ten writes took %d ms", took)
			})
		})
	}
}

// The member has seen no jump, so only the wait for the members ahead of it can help.
func TestSlowClockIsCorrectedBesideAHalfSilentMember(t *testing.T) {
	runScript(t, func(w *world) {
		w.wrongClocks = true
		w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1})
		w.halfSilence(w.nodes[3], w.nodes[2])
		w.hold(2)
		w.nodes[2].offset = -maxClockError
		w.release()
		w.sleep(8 * second)
		took := w.user(w.truth.spaces[0]).tenWrites()
		w.require(took <= 2*second, "I9: ten writes took %d ms", took)
	})
}

// Nodes 4 to 7 are group 1. Its transactions with other groups need the right time.
func TestPausedHostsLeaveTheirGroupItsTime(t *testing.T) {
	const pause = 20 * second
	for name, otherFault := range map[string]func(*world, *node){
		"a second paused host": func(_ *world, n *node) { n.suspend(pause) },
		"a liar with the same time": func(w *world, n *node) {
			n.liar, n.offset = &liar{n, ownClock}, -pause
			w.hold(n.id)
			w.after(pause-second, w.release)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runScript(t, func(w *world) { w.transferAfterPause(pause, otherFault) })
		})
	}
}

func (w *world) transferAfterPause(pause millis, otherFault func(*world, *node)) {
	w.wrongClocks = true
	b, teller := w.openBank(false)
	w.sleep(5 * second)
	w.nodes[4].suspend(pause)
	otherFault(w, w.nodes[5])
	w.sleep(pause + 3*second)
	for _, id := range []int{4, 6, 7} {
		correction := w.nodes[id].core.Replica(1).Correction()
		w.require(correction == 0, "I9: node %d corrects its host's right clock by %d ms", id, correction)
	}
	tx := teller.between(2, 0, 7*second)
	teller.transact(tx, never, nil)
	b.drain()
	w.require(tx.parts[0].applied && tx.parts[1].applied, "I9: a transfer between groups has not committed")
}

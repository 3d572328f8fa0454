package cluster

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// atFirstTally founds two groups on nodes 0 to 4, and gives all six nodes a program with versions 1 and 2.
func (w *world) atFirstTally() {
	w.found(withTally(overlapping(), 1))
	w.rollOut(programOf(1, 2))
	w.user(w.truth.spaces[0]).probe()
}

func TestMachineUpgradeNeedsItsOwnConsentsAndEverySeat(t *testing.T) {
	runScript(t, func(w *world) {
		w.atFirstTally()
		for _, other := range []int{0, 3} {
			x := w.consented(w.propose(w.machineUpgrade(other)))
			x.Proposal = *w.propose(w.machineUpgrade(2))
			w.require(w.refusalOf(x) == wire.ErrMalformed.Error(), "consents to machine version %d have counted for version 2", other)
		}
		disguised := w.consented(w.propose(directory.UpgradeOf(w.machineUpgrade(2)))) // v0.5 shows it as a protocol upgrade
		w.require(w.refusalOf(disguised) == wire.ErrMalformed.Error(), "the command for a protocol version has upgraded the machine")
		w.nodes[4].install(programOf(1, 1))
		w.startMachineUpgrade(2)
		w.sleep(5 * second)
		w.require(w.truth.dir.Policy.MachineVersion() == 1, "the version came into force although a node lacks it")
		w.nodes[4].install(programOf(1, 2))
		w.awaitMachineVersion(2)
	})
}

// A member that has missed the switch learns of it from the slots that it catches up with, or from a state.
func TestMemberWithAnOldProgramStopsAtTheSwitch(t *testing.T) {
	for _, missed := range []int{1, 60} {
		runScript(t, func(w *world) {
			w.atFirstTally()
			w.nodes[3].install(programOf(1, 1)) // it holds the upgrade up until node 4 is down
			w.startMachineUpgrade(2)
			n := w.nodes[4]
			w.await("its support", func() bool { return w.truth.dir.Supports(w.truth.dir.Node(n.id)) })
			w.hold(n.id)
			w.nodes[3].install(programOf(1, 2))
			w.awaitMachineVersion(2)
			c := w.user(w.truth.spaces[0])
			for range missed {
				c.submit(tallyOp(tallyAdd)(w.unique()), directory.Write)
				w.await("a write", c.idle)
			}
			n.held = false
			w.runOutdated(n, programOf(1, 1))
		})
	}
}

func TestLogKeepsTheMachineVersionThatItHad(t *testing.T) {
	runScript(t, func(w *world) {
		w.atFirstTally()
		n := w.nodes[4]
		w.await("the first operations", w.clients[1].idle)
		n.replica(1).stalled = true // so its store stays before the switch
		w.startMachineUpgrade(2)
		w.awaitMachineVersion(2)
		w.await("the switch", func() bool { return n.core.Replica(1).Host.MachineVersion() == 2 })
		n.crash()
		w.runOutdated(n, programOf(2, 2))
	})
}

// New nodes get a release that has dropped the version in force, and form a group.
func TestGroupWithTooNewAProgramTakesNoKeyspace(t *testing.T) {
	testenv.Slow(t)
	runScript(t, func(w *world) {
		w.found(withTally(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 2}, 1))
		w.build = build{program: programOf(2, 2), mayRefuse: true}
		w.addNodes(4)
		w.configure("rebalance", "on")
		added := w.nodes[4:]
		w.await("a new node to stop", func() bool { return slices.ContainsFunc(added, func(n *node) bool { return n.refused }) })
		w.require(slices.Min(w.truth.ledger(1).seats()) == added[0].id, "group 1 is not on the new nodes")
		w.require(len(w.truth.ledger(1).state().Served()) == 0, "the group has taken keyspaces that it cannot serve")
		w.build = build{program: programOf(1, 2)}
		for _, n := range added {
			n.install(w.build.program)
		}
	})
}

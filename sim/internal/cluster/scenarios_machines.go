package cluster

import (
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func programOf(oldest, newest int) protocol.MachineRange {
	return protocol.MachineRange{Oldest: oldest, Newest: newest}
}

// machines upgrades the logic of a custom machine under load. The references check that no keyspace
// sees its version fall, and the ledgers that all replicas switch in the same slot.
func machines(w *world) {
	if w.oneIn(4) {
		upgradeBesideLoss(w)
		return
	}
	from, s := pick(w, 1, 1, 2), setup{nodes: 6 + w.random.IntN(3), groups: [][]int{firstFour}, keyspaces: 2, skew: pick[millis](w, 0, 50, 400)}
	to := from + pick(w, 1, 1, 2)
	for range 1 + w.random.IntN(2) {
		s.groups = append(s.groups, w.random.Perm(s.nodes)[:4])
	}
	if from == 1 && w.oneIn(4) {
		s.version = protocol.V5
	}
	if w.found(withTally(s, from)); s.version != 0 {
		w.upgradeCalmly(protocol.Newest)
	}
	if w.unscripted || w.oneIn(2) {
		w.corrupt(w.random.IntN(s.nodes))
	}
	w.startFaults(upgradeSteps)
	k := w.loadTallies()
	backup := k.backUp()
	w.rollOut(programOf(from, to))
	late := w.nodes[4+w.random.IntN(s.nodes-4)]
	late.install(programOf(from, from))
	w.Coverage["rollbacks"]++
	w.sleep(w.between(0, second/2))

	w.after(w.between(0, 4*second), func() { late.install(w.build.program) })
	w.inAnyOrder(func() { w.move(k, (k.owner.id+1)%uint64(len(s.groups))) }, func() { w.startMachineUpgrade(to) })
	w.awaitMachineVersion(to)
	w.settle()
	switch w.random.IntN(4) {
	case 0:
		k.restore(backup)
	case 1:
		w.runOutdated(pick(w, w.nodes...), programOf(from, from))
	case 2:
		w.replaceByOutdated(pick(w, k.owner.seats()...), programOf(from, from))
	default:
		w.dropOldVersions(to)
	}
}

func (l *ledger) seats() []int { return l.w.truth.dir.Group(l.id).Seats.Nodes }

func (w *world) inAnyOrder(a, b func()) {
	if w.oneIn(2) {
		a, b = b, a
	}
	a()
	w.sleep(pick(w, 0, w.between(0, second)))
	b()
}

// loadTallies starts a client on each keyspace, and returns the first, which then has rows.
func (w *world) loadTallies() *keyspace {
	for _, k := range w.truth.spaces {
		c := w.user(k)
		c.probe()
		w.await("the first operations", c.idle)
		c.loop(func() *operation {
			kind := pick[byte](w, tallyAdd, tallyLater, tallyRead, tallyRead)
			if kind == tallyRead {
				return c.submit(tallyOp(kind)(w.unique()), 0)
			}
			return c.submit(tallyOp(kind)(w.unique()), directory.Write)
		}, 80, pick[millis](w, 100, 300))
	}
	return w.truth.spaces[0]
}

// install restarts a node with another program, cleanly or not.
func (n *node) install(program protocol.MachineRange) {
	pick(n.w, n.stop, n.crash)()
	n.program, n.refused = program, false
	n.start()
}

// rollOut installs a program on one node after the other, and on those that come later.
func (w *world) rollOut(program protocol.MachineRange) {
	w.build.program = program
	for _, id := range w.random.Perm(len(w.nodes)) {
		w.nodes[id].install(program)
		w.sleep(w.between(1, 200))
	}
}

// refuses reports whether an error says that the node's program lacks a version of its machine, which must be true.
// A liar may have declared support that it lacks.
func (n *node) refuses(err error) bool {
	var lack *protocol.MachineError
	if !errors.As(err, &lack) {
		return false
	}
	w := n.w
	w.logf("node %d stops: %v", n.id, err)
	w.require(!n.program.Has(lack.Needed) && (n.mayRefuse || n.lies()), "upgrade: node %d with machine %s has stopped: %v", n.id, n.program, err)
	n.refused = true
	return true
}

func (w *world) machineUpgrade(version int) directory.Command {
	u := newestBuild
	u.Machine = version
	return (&directory.Upgrade{Upgrade: u}).Command()
}

// startMachineUpgrade allows for a liar that has submitted the upgrade first.
func (w *world) startMachineUpgrade(version int) {
	refusal := w.refusalOf(w.consented(w.propose(w.machineUpgrade(version))))
	w.require(refusal == "" || w.truth.dir.Upgrade != nil && w.truth.dir.Upgrade.Machine == version, "governance: a valid upgrade was refused: %s", refusal)
}

func (w *world) awaitMachineVersion(version int) {
	w.awaitPolicies(func(p *directory.Policy) bool { return p.MachineVersion() == version })
}

// runOutdated starts an old program on a directory as if that had no mark. The node must stop by itself.
func (w *world) runOutdated(n *node, old protocol.MachineRange) {
	if n.lies() || len(w.truth.dir.Node(n.id).Groups) == 0 {
		return
	}
	n.mayRefuse = true
	n.install(old)
	w.await("an old program to stop", func() bool { return n.refused })
	w.Coverage["old programs refused"]++
	n.install(w.build.program)
}

// replaceByOutdated gives a seat to an empty node that learns only from the state that its program is too old.
func (w *world) replaceByOutdated(id int, old protocol.MachineRange) {
	if w.hasLiar(slices.DeleteFunc(w.allNodes(), func(other int) bool { return other == id })) { // no group has a second fault to spare
		return
	}
	current := w.build
	w.build = build{program: old, mayRefuse: true}
	w.wipe(id)
	n := w.nodes[id]
	w.build = current
	w.await("an old program to stop", func() bool { return n.refused })
	w.Coverage["old programs refused after a transfer"]++
	n.install(current.program)
}

func (w *world) allNodes() (ids []int) {
	for id := range w.nodes {
		ids = append(ids, id)
	}
	return ids
}

// dropOldVersions installs a program without the version of the genesis, and has it create groups.
// A node whose log still needs that version goes back to the previous program.
func (w *world) dropOldVersions(version int) {
	previous := w.build.program
	w.build.program = programOf(version, version)
	for _, n := range w.nodes {
		n.mayRefuse = true
		if n.install(w.build.program); n.refused {
			w.Coverage["logs that need a dropped version"]++
			n.install(previous)
		}
		n.mayRefuse = false
		w.sleep(w.between(1, 200))
	}
	groups := w.Coverage["group created"]
	w.addNodes(4)
	w.configure("rebalance", "on")
	w.await("a new group", func() bool { return w.Coverage["group created"] > groups })
	w.Coverage["groups created without the first version"]++
}

// upgradeBesideLoss destroys half of a group at some step of an upgrade, beside a move, and recovers it.
func upgradeBesideLoss(w *world) {
	w.found(withTally(apart(), 1))
	k := w.loadTallies()
	w.rollOut(programOf(1, 2))
	for _, n := range w.running() { // a ledger would take the rows that a clean stop has parked for writes of the next slot
		for _, r := range n.open {
			r.later(1, r.flush)
		}
	}
	step := pick(w, "upgrade started", "version activated", "version applied")
	w.inAnyOrder(func() { w.move(k, 2) }, func() { w.startMachineUpgrade(2) })
	w.await(step, func() bool { return w.Coverage[step] > 0 })
	w.sleep(pick(w, 0, w.between(0, 100)))
	lost := pick[uint64](w, 1, 2)
	for _, seat := range w.random.Perm(4)[:2] {
		w.destroy(4*int(lost) + seat)
	}
	w.await("the support of the new members", func() bool {
		return w.truth.dir.Supports(w.truth.dir.Nodes[0]) && w.truth.dir.Supports(w.truth.dir.Nodes[1])
	})
	pick(w, w.refoundAll, w.rebuildAll)([]uint64{lost})
	w.awaitMachineVersion(2)
	w.Coverage["recoveries beside an upgrade"]++
}

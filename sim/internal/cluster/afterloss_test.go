package cluster

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// condemned destroys two members of group 1, which has a write, and condemns it.
func (w *world) condemned() *directory.Group {
	w.destroy(4)
	w.destroy(5)
	w.command(&directory.Condemn{Group: 1})
	w.sleep(second)
	return w.truth.dir.Groups[1]
}

// refoundedApart replaces group 1 on nodes that are not in group 0, whose members need no
// file. It returns the successor, and the directory as it was before the replacement.
func (w *world) refoundedApart() (uint64, *directory.Update) {
	w.found(apart())
	w.user(w.truth.spaces[0]).do(increment)
	w.act(&directory.SetMembers{Group: 0, Nodes: []int{8, 9, 10, 11}})
	w.settle()
	g := w.condemned()
	before := w.newest().Export()
	w.refound(g)
	return g.Successor, before
}

// The directory file is written in the background, so it can be older than the log.
func TestOlderDirectoryKeepsTheSeed(t *testing.T) {
	runScript(t, func(w *world) {
		id, before := w.refoundedApart()
		var n *node
		w.await("the member with the seed to start", func() bool {
			for _, x := range w.running() {
				if x.core.Replica(id) != nil && x.stores[id].Applied() > 0 {
					n = x
				}
			}
			return n != nil
		})
		n.crash()
		n.saved = before
		n.start()
		w.sleep(5 * second)
		w.require(n.stores[id] != nil && n.core.Replica(id) != nil, "node %d has deleted the only copy of group %d", n.id, id)
	})
}

func TestOlderDirectoryKeepsARecoveredGroup(t *testing.T) {
	runScript(t, func(w *world) {
		id, before := w.refoundedApart()
		w.settle()
		w.user(w.truth.spaces[0]).do(increment)
		w.sleep(second)
		members := w.truth.dir.Groups[id].Seats.Nodes
		w.hold(members...)
		for _, m := range members {
			w.nodes[m].saved = before
		}
		w.release()
		w.sleep(5 * second)
		w.require(!slices.ContainsFunc(members, func(m int) bool { return w.nodes[m].stores[id] == nil }), "group %d is deleted with its writes", id)
	})
}

// A learner's store has no record in the log. The node hears from one member of group 0,
// and from enough other nodes, that have the same old directory.
func TestOlderDirectoryKeepsALearnersCopy(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(apart())
		w.user(w.truth.spaces[0]).do(increment)
		w.configure("max-txn-ops", "99")
		w.sleep(second)
		before, n := w.newest().Export(), w.nodes[8]
		w.act(&directory.SetMembers{Group: 1, Nodes: []int{8, 5, 6, 7}})
		w.await("the copy", func() bool { return n.stores[1] != nil })
		for _, x := range w.nodes {
			w.hold(x.id)
			x.saved = before
		}
		removed := w.Coverage["store removed"]
		for _, id := range []int{0, 8, 9, 10, 11} {
			w.nodes[id].held = false
			w.nodes[id].start()
		}
		w.sleep(5 * second)
		w.require(w.Coverage["store removed"] == removed, "node 8 has deleted its copy of group 1")
	})
}

// rotatingSurvivor returns node 6, whose key rotation waits for group 1, which has lost its quorum.
func (w *world) rotatingSurvivor() *node {
	w.found(apart())
	w.user(w.truth.spaces[0]).do(increment)
	n := w.nodes[6]
	w.hold(4, 5)
	n.nextKey = w.newKey()
	n.askForRotation()
	w.await("the old key to be retired", func() bool { return w.truth.dir.Nodes[6].Key != n.key })
	w.sleep(second)
	w.require(!n.gone, "setup: the rotation has finished")
	return n
}

func TestRotatingSurvivorExportsFirst(t *testing.T) {
	runScript(t, func(w *world) {
		n := w.rotatingSurvivor()
		n.setFull(true)
		g := w.condemned()
		w.sleep(5 * second)
		w.require(!n.gone, "node 6 gave up its key and log while it could not export them")
		n.setFull(false)
		w.await("the rotation to finish", func() bool { return n.gone })
		w.require(w.Coverage["fences exported"] == 2, "node 6 gave up its key and log without exporting them")
		w.refoundEmptyHanded(g)
	})
}

// refoundEmptyHanded replaces a group with a state that no member has, so that the successor
// never reports. The survivors must keep their stores, whichever key has written them.
func (w *world) refoundEmptyHanded(g *directory.Group) {
	w.sleep(5 * second)
	x := &directory.Refound{Group: g.ID, Successor: g.Successor, Nodes: []int{0, 1, 2, 3}, Ranges: g.Ranges, Destroyed: []int{4, 5},
		Fences: []directory.Signature{w.nodes[7].fences[1]}}
	x.Base.Seq = 1000
	w.command(x)
	w.sleep(5 * second)
	w.require(w.nodes[6].stores[1] != nil && w.nodes[7].stores[1] != nil, "a survivor has deleted group 1 before anybody has the recovered state")
	panic(violation("")) // the cluster cannot settle
}

// A node that gets a new key after the condemnation has the export, and no record of it.
func TestNextKeyKeepsTheExport(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(apart())
		w.user(w.truth.spaces[0]).do(increment)
		g, old := w.condemned(), w.nodes[6]
		w.rotate(6)
		w.await("the next key", func() bool { return w.nodes[6] != old && w.nodes[6].core != nil })
		w.refoundEmptyHanded(g)
	})
}

// A restore onto fewer nodes founds a cluster with too many groups. Nobody uses it here.
func TestUnusedClusterMergesItsGroups(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(setup{nodes: 4, groups: [][]int{firstFour, {1, 2, 3, 0}, {2, 3, 0, 1}}, settings: []string{"rebalance", "on"}})
		w.await("the groups to merge", func() bool { return len(w.truth.dir.LiveGroups()) == 1 })
	})
}

package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

// splitSteps are the steps at which the splits campaign crashes nodes.
var splitSteps = []string{"report made", "split ordered", "split named", "split copying", "shard switched", "split cleaned", "split recorded",
	"split cancelled", "copy deleted", "epoch closed", "source sealed"}

func withTable(s setup, settings ...string) setup {
	s.clients, s.keyspaces, s.settings = tableClients, 0, slices.Concat(s.settings, []string{"table-history", "2s"}, settings)
	return s
}

// splits divides a shard under random faults, while clients count, watch and use leases. Either the
// planner orders that in a cluster of one group, or the script does, between other changes.
func splits(w *world) {
	aim := w.aimOf(splitSteps)
	planned := aim == "report made" || slices.Index(splitSteps, aim) < slices.Index(splitSteps, "split cancelled") && w.oneIn(2)
	s := withTable(overlapping(), "move-page-bytes", pick(w, "2KiB", "4KiB"))
	if s.nodes = 5; planned {
		s.nodes, s.groups, s.settings = 4, s.groups[:1], append(s.settings, "rebalance", "on", "shard-bytes", "4KiB")
	} else if aim == "split cancelled" || aim == "copy deleted" {
		s.settings = append(s.settings, "move-page-bytes", "512")
	}
	if s.skew = pick[millis](w, 0, 50, 400); w.oneIn(3) {
		w.limit(pick(w, 1, 10), pick[millis](w, 0, 300))
		w.Coverage["slow links"]++
	}
	w.hostile.left = hostileSteps / 4
	w.found(s)
	if w.unscripted || w.oneIn(2) {
		w.corrupt(1 + w.random.IntN(3))
	}
	t := w.newTable(uint64(len(s.groups)-1), 1, nil)
	w.startFaults(splitSteps)
	t.watch(t.root(), 1)
	t.fill(7, 600)
	if planned {
		w.await("the planner's order", func() bool { return w.Coverage["split ordered"] > 0 })
	} else {
		if w.oneIn(4) { // the shard then has a lease clock of its own
			w.move(t.root(), 0)
			w.settle()
		}
		t.order(t.root(), pick[uint8](w, 1, 1, 2))
	}
	t.run(10, pick[millis](w, 5, 50), t.step)
	t.run(6, 150, t.step)
	t.forgeHeaders(3)
	t.disturb(aim)
	w.await("the end of the split", func() bool { return w.Coverage["split recorded"] > 0 })
	if w.settle(); aim == "source sealed" {
		leaf := pick(w, t.leaves()...)
		t.run(4, 50, t.step)
		w.move(leaf, 1-leaf.owner.id)
	} else if planned {
		w.configure("rebalance", "off")
	}
	w.settle()
	w.require(w.Coverage["shards split"] > 0 || w.Coverage["split cancelled"] > 0, "I9: the shard has not split")
	t.audit()
}

// disturb makes another change while a split runs.
func (t *table) disturb(aim string) {
	switch w, g := t.w, t.w.truth.dir.Owner(t.root().name); aim {
	case "split cancelled", "copy deleted":
		w.act(&directory.CancelSplit{Group: g.ID, Task: g.Orders.Task.Number})
	case "epoch closed":
		w.act(&directory.SetMembers{Group: g.ID, Nodes: [][]int{{1, 2, 3, 4}, firstFour}[g.ID]})
	}
}

// busySplit: a split outruns writers that add far more in each slot than its fixed share, and
// hardly delays them. Compactions meanwhile delete rows that it has copied.
func busySplit(w *world) {
	w.found(withTable(overlapping()))
	t, longest := w.newTable(1, 1, nil), millis(0)
	t.fill(20, 600)
	for range 4 {
		t.run(1<<30, 0, func(then func(kv.Result)) {
			asked := w.now
			t.put(fmt.Append(nil, "row", len(w.truth.ops)), 1000, 0, func(r kv.Result) {
				longest = max(longest, w.now-asked)
				then(r)
			})
		})
	}
	key := []byte("key")
	t.run(1<<30, 0, func(then func(kv.Result)) {
		t.put(key, 0, 0, func(put kv.Result) {
			t.route(key, func(*client, int64) kv.Op { return kv.Compact{Revision: put.Revision} }, then)
		})
	})
	t.order(t.root(), 3)
	w.within(2*second, "the switch", func() bool { return w.Coverage["shards split"] > 0 })
	w.sleep(second / 4)
	t.audit()
	w.require(longest < second/2, "overload: a write took %d ms", longest)
}

// lostSplit recovers a group by hand during a split.
func lostSplit(w *world) {
	w.recoverDuringSplit(func([]int) {
		w.command(&directory.Condemn{Group: 1})
		w.refound(w.truth.dir.Groups[1])
	})
}

// rebuiltSplit has the nodes rebuild a group during a split.
func rebuiltSplit(w *world) {
	w.recoverDuringSplit(func(lost []int) {
		left := slices.DeleteFunc(slices.Clone(lastFour), func(id int) bool { return slices.Contains(lost, id) })
		w.command(&directory.Recover{Groups: []directory.Replacement{{Group: 1, Survivors: left, Members: append([]int{0, 1}, left...)}}, Concessions: directory.Concessions{Destroyed: lost}})
		w.await("the successor", func() bool { return len(w.truth.dir.Recoveries) == 0 && !w.truth.dir.Recovering() })
	})
}

// lostSplitSteps are the steps of a split at which its group loses its quorum.
var lostSplitSteps = []string{"split named", "split copying", "shard switched"}

// recoverDuringSplit destroys two members of group 1 at a step of a split, repairs it, and splits again.
func (w *world) recoverDuringSplit(repair func(lost []int)) {
	w.found(withTable(apart()))
	t := w.newTable(1, 1, nil)
	t.watch(t.root(), 1)
	t.fill(12, 600)
	t.order(t.root(), 2)
	t.run(10, 30, t.step)
	step := w.aimOf(lostSplitSteps)
	w.await(step, func() bool { return w.Coverage[step] > 0 })
	var lost []int
	for _, seat := range w.random.Perm(4)[:2] {
		lost = append(lost, 4+seat)
		w.destroy(4 + seat)
	}
	repair(lost)
	w.settle()
	w.await("the deletion of the copies", func() bool { return len(t.copies) == 0 })
	count := w.Coverage["shards split"]
	t.order(t.leaves()[0], 1)
	w.await("another split", func() bool { return w.Coverage["shards split"] > count })
	t.audit()
}

// twoSets has a balanced layout of two sets of four nodes, in which the planner measures little data.
func twoSets() setup {
	return setup{nodes: 8, groups: [][]int{firstFour, firstFour, firstFour, firstFour, lastFour, lastFour, lastFour, lastFour},
		settings: []string{"probe-interval", "1h", "rebalance", "on", "balance-floor", "1KiB", "move-page-bytes", "8KiB"}}
}

// growingTable: one shard spreads over all nodes with no command, and then nothing splits or moves,
// although each group has a liar and the load goes on.
func growingTable(w *world) {
	s := withTable(twoSets())
	s.clients *= 2 // each shard and each pointer takes a key
	w.found(s)
	t := w.newTable(1, 1, nil)
	w.nodes[2].liar, w.nodes[6].liar = &liar{n: w.nodes[2]}, &liar{n: w.nodes[6]}
	t.watch(t.root(), 1)
	t.fill(64, 1500) // with less, the floor lets the planner rest outside the bounds of awaitBalance
	t.run(8, second, t.step)
	w.awaitBalance("even bytes", storedIn)
	t.audit()
	t.stopped = false
	t.run(1<<30, 400, t.reads(func() []byte { return fmt.Append(nil, "row", w.random.IntN(100)) }))
	w.settle()
	w.requireRest(40*second, "under steady load")
	t.audit()
}

func (t *table) reads(key func() []byte) func(then func(kv.Result)) {
	return func(then func(kv.Result)) {
		key := key()
		t.route(key, func(_ *client, unique int64) kv.Op { return kv.Range{Interval: kv.Key(key), Limit: unique} }, then)
	}
}

// hotKey: the shard of one busy key splits until it has 1/128 of its table, for eight groups, and no further.
func hotKey(w *world) {
	w.found(withTable(twoSets()))
	hot := []byte("hot")
	t := w.newTable(1, 64, hot)
	t.put(hot, 10, 0, func(kv.Result) {})
	for range 2 {
		t.run(1<<30, 24, t.reads(func() []byte { return hot }))
	}
	w.await("a split for load", func() bool { return w.Coverage["split recorded"] > 0 })
	w.settle()
	w.requireRest(45*second, "for one hot key")
	t.audit()
}

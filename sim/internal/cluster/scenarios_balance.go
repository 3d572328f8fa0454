package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

var (
	lastFour     = []int{4, 5, 6, 7}
	balanceSteps = []string{"report made", "report recorded", "target open"}
)

// unevenCluster has a balanced layout of two sets of four nodes. All its keyspaces are on the
// first set, and each has a client that has stored so many KiB.
func (w *world) unevenCluster(kibs ...int) (users []*client) {
	w.found(twoSets())
	for i := range kibs {
		w.truth.addKeyspace(w.founding.Groups[i%4])
		users = append(users, w.user(w.truth.spaces[i]))
	}
	for i, c := range users {
		for range kibs[i] {
			c.begin(kibibyte)
		}
	}
	return users
}

func kibibyte(_ *client, unique int64) kv.Op {
	return kv.Put{Key: fmt.Append(nil, "row", unique), Value: make([]byte, 1<<10)}
}

// onFirstFour returns the percentage of some figure of the keyspaces that the first nodes hold.
func (w *world) onFirstFour(figure func(i int, k *keyspace) int64) int64 {
	var first, total int64
	for i, k := range w.truth.spaces {
		if total += figure(i, k); k.owner != nil && slices.Contains(w.truth.dir.Groups[k.owner.id].Seats.Nodes, 0) {
			first += figure(i, k)
		}
	}
	return 100 * first / total
}

func (w *world) awaitBalance(what string, figure func(i int, k *keyspace) int64) {
	w.await(what, func() bool {
		if !w.truth.settled || w.truth.dir.Balance == nil {
			return false
		}
		percent := w.onFirstFour(figure)
		return percent >= 40 && percent <= 60
	})
}

func storedIn(_ int, k *keyspace) int64 { return k.owner.bytesOf(k) }

// requireRest requires that no move or split starts, while liars keep stating false loads and reports.
func (w *world) requireRest(d millis, why string) {
	moves, splits := w.truth.dir.Head.Moves, w.Coverage["split ordered"]
	for end := w.now + d; w.now < end; w.sleep(2 * second) {
		for _, n := range w.running() {
			for _, r := range n.open {
				if n.liar != nil {
					n.liar.witness(r.id)
				}
			}
		}
	}
	w.require(w.Coverage["split ordered"] == splits, "balance: a split started %s", why)
	w.require(w.truth.dir.Head.Moves == moves && w.truth.settled, "balance: %d moves started %s", w.truth.dir.Head.Moves-moves, why)
}

// unevenBytes: keyspaces spread by their sizes under random faults and a liar.
func unevenBytes(w *world) {
	w.unevenCluster(12, 10, 8, 6, 5, 4, 3, 2)
	w.corrupt(pick(w, 1, 5))
	w.startFaults(balanceSteps)
	w.await("the puts", func() bool { return !slices.ContainsFunc(w.clients, func(c *client) bool { return !c.idle() }) })
	w.awaitBalance("even bytes", storedIn)
}

// lateReport: while group 0 lacks the reports that follow a move, the planner moves nothing more.
func lateReport(w *world) {
	users := w.unevenCluster(1, 1, 1, 1, 1, 1, 1, 1)
	w.await("the first reports", func() bool { return w.truth.dir.Balance != nil && w.truth.settled })
	w.configure("rebalance", "off")
	for _, c := range users {
		if slices.Contains(w.truth.dir.Owner(c.space.name).Seats.Nodes, 0) {
			c.do(slices.Repeat([]workload{kibibyte}, 8)...)
		}
	}
	w.sleep(35 * second) // so that all groups report at once
	moves := w.truth.dir.Head.Moves
	w.configure("rebalance", "on")
	w.await("a move", func() bool { return w.truth.dir.Head.Moves > moves })
	moves = w.truth.dir.Head.Moves
	w.dropReports()
	w.sleep(20 * second)
	w.require(w.truth.dir.Head.Moves == moves, "balance: a move was planned on an outdated report")
}

// unevenLoad: two small keyspaces part because of their reads and writes, and then stay, although
// each group has a liar.
func unevenLoad(w *world) {
	users := w.unevenCluster(1, 1, 12, 12, 12, 12)
	w.nodes[2].liar, w.nodes[6].liar = &liar{n: w.nodes[2]}, &liar{n: w.nodes[6]}
	w.awaitBalance("even bytes", storedIn)
	w.requireRest(4*second, "in an idle cluster with liars")

	busy := map[int]int64{0: 1, 1: 1}
	both := func(i int, _ *keyspace) int64 { return busy[i] }
	w.require(w.onFirstFour(both) == 100, "setup: the small keyspaces have moved")
	users[0].run(readAll, 1<<30, 40)
	users[1].run(missingKey, 1<<30, 20)
	w.awaitBalance("even load", both)
	w.requireRest(35*second, "under steady load")
	w.require(w.onFirstFour(both) == 50, "balance: the busy keyspaces share their nodes again")
}

// missingKey is an ordered operation that stores nothing.
func missingKey(_ *client, unique int64) kv.Op {
	return kv.DeleteRange{Interval: kv.Interval{Key: fmt.Append(nil, "none", unique)}}
}

// falseFullDisk: one member of each empty group calls its disk full. They receive keyspaces all
// the same, and the liar keeps its seats.
func falseFullDisk(w *world) {
	w.unevenCluster(12, 10, 8, 6, 5, 4, 3, 2)
	w.nodes[5].liar = &liar{n: w.nodes[5], behaviour: alwaysFull}
	w.awaitBalance("even bytes", storedIn)
	w.require(w.truth.dir.Capacity(5).Disk.Level == directory.Full, "setup: the false account was not recorded")
	w.require(len(w.truth.dir.Nodes[5].Groups) == seatsPerNode, "balance: one account of a full disk changed the members")
}

// smallDisks: four nodes with little room join four with enough, and writes go on.
func smallDisks(w *world) {
	w.found(setup{nodes: 4, groups: [][]int{firstFour}, settings: []string{"probe-interval", "1h", "rebalance", "on", "move-page-bytes", "8KiB"}})
	w.addNodes(4)
	for _, id := range lastFour {
		w.nodes[id].disk = 24 << 10
	}
	w.settle()
	var users []*client
	for _, g := range w.truth.dir.LiveGroups() {
		w.truth.addKeyspace(directory.FoundingGroup{ID: g.ID, Ranges: g.Ranges})
		users = append(users, w.user(w.truth.spaces[len(users)]))
	}
	// write reports whether each keyspace has taken a put.
	write := func() (all bool) {
		var puts []*operation
		for _, c := range users {
			puts = append(puts, c.begin(kibibyte))
		}
		w.await("the puts", func() bool { return !slices.ContainsFunc(puts, func(o *operation) bool { return !o.done }) })
		w.sleep(second / 4)
		return !slices.ContainsFunc(puts, func(o *operation) bool { return o.refused })
	}
	// The small disks fill one after another, and each may refuse writes until its replicas have left.
	atRisk := func(g *directory.Group) bool {
		return len(slices.DeleteFunc(slices.Clone(g.Seats.Nodes), func(id int) bool { return w.nodes[id].disk == 0 })) >= g.Seats.Size().Weak()
	}
	for round := 0; round < 24 || slices.ContainsFunc(w.truth.dir.LiveGroups(), atRisk); round++ {
		w.require(round < 100, "balance: full disks keep their replicas")
		write()
	}
	w.settle()
	for range 8 {
		w.require(write(), "balance: a write was refused while four nodes have room")
	}
	w.require(w.truth.dir.Capacity(4).Limited, "setup: no disk was full")
}

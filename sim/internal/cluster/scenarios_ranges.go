package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// rangeSteps are the steps at which the ranges campaign crashes nodes. The step also selects what
// happens to the keyspace.
var rangeSteps = []string{"view taken", "history compacted", "participant committed", "keyspace deleted", "state installed",
	"delete deferred", "keyspace replaced", "target open"}

// costlyRangeSteps take several times as long as the others, so only every third of their seeds has them.
var costlyRangeSteps = []string{"delete deferred", "keyspace replaced", "target open"}

// ranges runs indexed reads beside writes, liars and random faults.
func ranges(w *world) {
	s, aim := overlapping("move-page-bytes", "8KiB"), w.aimOf(rangeSteps)
	s.nodes, s.keyspaces, s.skew, w.hostile.left = 5, 1, pick[millis](w, 0, 50, 400), hostileSteps/8
	if slices.Contains(costlyRangeSteps, aim) && w.seed/uint64(len(rangeSteps))%3 != 0 {
		aim = rangeSteps[0]
	}
	switch aim {
	case "participant committed":
		w.rangeBank(s)
	case "keyspace replaced":
		w.rangeRestore(s)
	default:
		w.rangeKeyspace(s, aim)
	}
}

// rangeRun is a keyspace with listed keys, and a client that writes them.
type rangeRun struct {
	*rangeAudit
	writer *client
}

func (w *world) newRangeRun(k *keyspace) rangeRun {
	x := rangeRun{w.auditRanges(k), w.user(k)}
	x.writer.do(fillListed)
	return x
}

// members returns the nodes that serve the keyspace, by seat.
func (x rangeRun) members() (nodes []*node) {
	for _, id := range x.w.truth.dir.Owner(x.k.name).Seats.Nodes {
		nodes = append(nodes, x.w.nodes[id])
	}
	return nodes
}

// corrupt makes liars of f members, in most runs.
func (x rangeRun) corrupt() {
	w, members := x.w, x.members()
	for _, seat := range w.random.Perm(len(members))[:len(members)/3] {
		n := members[seat]
		switch w.random.IntN(8) {
		case 0:
			continue
		case 1:
			n.liar = &liar{n, pick(w, "mute", "lie", "lie", "equivocate")}
		case 2, 3:
			w.improvise(n)
			n.improviser.left /= 8
		default:
			x.addClaimant(n, pick(w, allClaims, []claim{staleClaim}, []claim{pick(w, allClaims...)})...)
			continue
		}
		n.stop() // it takes its seats again, as a liar
		n.start()
	}
}

// start adds liars and faults, and two readers of some intervals.
func (x rangeRun) start(intervals ...kv.Interval) {
	x.corrupt()
	x.w.startFaults(rangeSteps)
	x.newReader(intervals...)
	x.newReader(intervals...)
}

// load runs so many steps of each reader under steady writes, beside a change that may be nil.
func (x rangeRun) load(steps int, think millis, change func()) {
	w := x.w
	x.writer.run(changeAndCompact(pick(w, 5, 30)), 3*steps, think/4)
	for _, r := range x.readers {
		r.loop(anyRead, steps, think)
	}
	if change != nil {
		change()
	}
	for _, r := range x.readers {
		r.wait()
	}
	x.writer.load++
}

// lag delays what a member hears from the others, or else all commits, so that clients accept tentative results.
func (x rangeRun) lag() {
	w := x.w
	laggard := pick(w, append(x.members(), nil)...)
	w.Coverage["lagging replicas"]++
	w.delayFrames(w.between(50, 300), func(to *node, f *wire.Frame) bool {
		return to == laggard || (laggard == nil && message.Kind(f.Kind) == message.KindCommit)
	})
}

// cutOff keeps a member from hearing of the others.
func (x rangeRun) cutOff(laggard *node) {
	w := x.w
	w.net.drop = func(from, to *node, _ *wire.Frame) bool {
		if to == laggard {
			w.net.reconnect(from, to)
		}
		return from != nil && to == laggard
	}
}

// leaveBehind cuts a member off until the others have dropped the slots that it lacks.
func (x rangeRun) leaveBehind(laggard *node, writer *client) {
	w, l := x.w, x.k.owner
	x.cutOff(laggard)
	const slots = 56 // more than the archive and a checkpoint interval
	until := len(l.slots) + slots
	writer.run(changeListed, slots, 0)
	w.runUntil(3*second, func() bool { return len(l.slots) >= until }) // a liar may keep the others from a quorum
	w.net.drop = nil
}

// rangeKeyspace reads a keyspace that has no transactions with others.
func (w *world) rangeKeyspace(s setup, aim string) {
	plain := aim == rangeSteps[0]
	switch {
	case aim == "target open":
	case plain && w.oneIn(8):
		s.nodes, s.groups = 7, [][]int{{0, 1, 2, 3, 4, 5, 6}}
		w.Coverage["groups of seven"]++
	default:
		s.nodes, s.groups = 4, s.groups[:1]
	}
	w.found(s)
	x, intervals := w.newRangeRun(w.truth.spaces[0]), []kv.Interval{listed}
	if aim == "delete deferred" {
		x.readBulk()
		return
	}
	if plain && w.oneIn(4) {
		x.writer.do(fillHeavy)
		intervals = append(intervals, kv.Interval{Key: listed.Key, End: heavy.End})
	}
	x.start(intervals...)
	x.load(5, 10, x.lag)
	switch aim {
	case "keyspace deleted":
		x.load(4, 30, func() {
			x.doomed = true
			w.command(x.k.deletion())
			w.await("the deletion", func() bool { return !x.doomed })
			x.writer.do(fillListed)
		})
	case "state installed":
		x.leaveBehind(pick(w, x.members()...), x.writer)
		x.load(3, 200, nil)
	case "target open":
		w.move(x.k, 0)
		x.load(5, 150, w.settle)
	}
	x.load(5, 10, nil)
}

func (x rangeRun) fillBulk() {
	for first := 0; first < bulkKeys; first += bulkTxn {
		x.writer.begin(func(*client, int64) kv.Op {
			var txn kv.Txn
			for i := range bulkTxn {
				txn.Then = append(txn.Then, kv.Put{Key: bulkKey(first + i)})
			}
			return txn
		})
	}
	x.writer.do()
}

func bulkDeletion(_ *client, unique int64) kv.Op {
	return kv.DeleteRange{Interval: kv.Interval{Key: bulkPrefix, End: fmt.Append(bulkKey(bulkKeys), unique)}}
}

// readBulk reads keys while a delete removes them over several slots.
func (x rangeRun) readBulk() {
	x.fillBulk()
	last := kv.Interval{Key: bulkKey(bulkKeys - listedKeys), End: bulkKey(bulkKeys)} // a later slot removes these
	x.start(last, last, last, kv.Interval{Key: listed.Key, End: last.End})
	x.newReader(last).repeat(countedRange, 1)
	x.load(5, 5, func() {
		x.w.sleep(x.w.between(0, 30))
		x.writer.begin(bulkDeletion)
	})
}

// countedDelete: the primary's proposals are late while a large delete is unfinished. Its keys no longer
// count, although their changes are not written yet.
func countedDelete(w *world) {
	x := w.foundForRanges()
	x.fillBulk()
	reader := x.newReader(kv.Prefix(bulkPrefix)) // fewer keys would be cheaper to count again
	reader.repeat(countedRange, 4)
	o := x.writer.begin(bulkDeletion)
	w.delayFrames(300, func(_ *node, f *wire.Frame) bool {
		return o.executed != nil && message.Kind(f.Kind) == message.KindPrePrepare
	})
	x.writer.do()
	reader.repeat(countedRange, 4)
	reader.repeat(anyRead, 4)
}

// rangeBank reads a participant of transactions, which keeps its locks for a while after they are acknowledged.
func (w *world) rangeBank(s setup) {
	s.keyspaces = bankKeyspaces
	w.found(s)
	b := w.newBank(nil)
	x, t := w.newRangeRun(b.accounts[0].home), b.tellers[0]
	x.start(accountsAndListed, accountsAndListed, listed)
	for range 2 {
		x.load(5, 20, func() {
			w.delayFrames(w.between(0, 300), func(_ *node, f *wire.Frame) bool { return carries(f, &control.Notices{}) })
			t.transact(t.between(2, w.random.IntN(2), 2*second), never, nil)
		})
	}
	b.drain()
	b.close()
}

// rangeRestore reads a keyspace while a restore replaces it.
func (w *world) rangeRestore(s setup) {
	s.groups = append(s.groups, firstFour)
	r := w.newRestoration(s)
	x := w.newRangeRun(r.planned[0])
	r.stage()
	x.start(accountsAndListed)
	x.load(8, 80, r.complete)
	x.load(3, 10, nil)
	r.close()
}

// restoredCounts: a count from before a restore says nothing about the restored keys.
func restoredCounts(w *world) {
	r := w.newRestoration(threeOverlapping(w))
	reader := w.newRangeRun(r.planned[0]).newReader(accountsAndListed)
	r.stage()
	reader.repeat(countedRange, 3)
	r.complete()
	reader.repeat(countedRange, 6)
	r.close()
}

// foundForRanges founds one group, whose first keyspace is read.
func (w *world) foundForRanges() rangeRun {
	w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 2})
	return w.newRangeRun(w.truth.spaces[0])
}

// transferredRanges: after a state transfer, a replica uses no row and no revision that it has remembered.
// Only another keyspace is written then, so nothing else would correct them.
func transferredRanges(w *world) {
	x := w.foundForRanges()
	reader := x.newReader(listed)
	reader.repeat(anyRead, 6)
	other := w.user(w.truth.spaces[1])
	x.writer.run(changeListed, 5, 0)
	x.leaveBehind(w.nodes[3], other)
	other.run(increment, 200, 0)
	w.await("a state transfer", func() bool { return w.Coverage["state installed"] > 0 })
	reader.repeat(longRead, 12)
}

// transferredCounts: a state transfer skips the deletion of a keyspace. A count from before it says
// nothing about the new keyspace, although that has the same name and continues its revisions.
func transferredCounts(w *world) {
	x := w.foundForRanges()
	reader := x.newReader(listed)
	reader.repeat(countedRange, 6)
	other := w.user(w.truth.spaces[1])
	x.cutOff(w.nodes[3])
	x.doomed = true
	w.command(x.k.deletion())
	w.await("the deletion", func() bool { return !x.doomed })
	x.writer.do(func(_ *client, unique int64) kv.Op {
		var txn kv.Txn
		for i := range listedKeys / 2 { // with long values, counting anew would be cheaper than reading these changes
			txn.Then = append(txn.Then, kv.Put{Key: listedKey(i), Value: fmt.Append(nil, unique)})
		}
		return txn
	})
	x.writer.do(changeListed)
	x.leaveBehind(w.nodes[3], other)
	other.run(increment, 200, 0)
	w.await("a state transfer", func() bool { return w.Coverage["state installed"] > 0 })
	reader.repeat(countedRange, 12)
}

// farClaims: under steady writes, a liar that claims far slots and revisions gets fewer than 1% of the ranges ordered.
func farClaims(w *world) {
	x := w.foundForRanges()
	x.writer.do(fillHeavy)
	x.addClaimant(pick(w, w.nodes...), farClaim)
	for range 3 {
		x.writer.run(changeListed, 1<<20, 5)
	}
	for range 8 {
		x.newReader(listed, listed, listed, kv.Interval{Key: listed.Key, End: heavy.End}).loop(anyRead, 125, 5)
	}
	for _, r := range x.readers {
		r.wait()
	}
	all, ordered := w.Coverage["ranges"], w.Coverage["ranges ordered"]
	w.require(100*ordered < all, "I9: %d of %d ranges were ordered", ordered, all)
}

// forgedValues: a liar changes long values in the pages that it sends, for which the others vouch without reading them.
func forgedValues(w *world) {
	x := w.foundForRanges()
	x.writer.do(fillHeavy)
	x.addClaimant(pick(w, w.nodes...), valueClaim)
	x.writer.run(changeListed, 20, 5)
	for range 3 { // each reader suspects the liar after one page
		x.newReader(kv.Interval{Key: listed.Key, End: heavy.End}).repeat(wholeList, 5)
	}
}

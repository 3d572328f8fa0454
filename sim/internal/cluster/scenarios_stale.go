package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// staleSteps are the steps at which the stale-reads campaign crashes nodes. The step also selects the run's change.
var staleSteps = []string{"view taken", "participant prepared", "target open", "shard switched", "keyspace replaced", "epoch closed"}

const (
	longBound  = 8 * second // of stale reads; it outlasts most episodes
	longestLag = 3 * second // a fault may keep the others from a quorum meanwhile
)

// staleRun is a bank whose clients are next to f liars and one correct replica, which lags. Together those
// can give f+1 equal answers from an old state, so only the client's horizon keeps its reads within their guarantee.
//
// A run has a few episodes. In each, a client first gets a horizon, then the replica falls behind, and then
// something happens that the client's reads must show. All groups have the same nodes.
type staleRun struct {
	*bank
	audit       *staleAudit
	restoration *restoration // nil unless the run has one
	laggard     *node
	episodes    int

	reader, other *staleReader // they change places after each episode
	watched       []int        // the memos that are read, with their accounts; all are in group 1
}

// staleReads runs stale and ordinary reads beside liars, a lagging replica and random faults.
func staleReads(w *world) {
	aim := w.aimOf(staleSteps)
	x := w.newStaleRun(aim)
	w.startFaults(staleSteps)
	episodes := []func(){x.outlastBound, x.pauseReader, x.writeAndRead, x.transferAndRead}
	w.random.Shuffle(len(episodes), func(i, j int) { episodes[i], episodes[j] = episodes[j], episodes[i] })
	switch aim {
	case "participant prepared":
		episodes = slices.Insert(episodes, 0, x.transferAndRead)
	case "target open":
		episodes[0] = x.moveAndReturn
	case "shard switched":
		episodes[0] = x.split
	case "keyspace replaced":
		episodes[0] = x.restore
	case "epoch closed":
		episodes[0] = x.changeMembers
	}
	for _, episode := range append(episodes, x.readBeforeCommit) {
		episode()
		x.heal()
	}
	x.drain()
	x.close()
}

func (w *world) newStaleRun(aim string) *staleRun {
	size := len(firstFour)
	if aim != "keyspace replaced" && w.oneIn(6) {
		size = pick(w, 6, 7)
	}
	w.Coverage[fmt.Sprint("groups of ", size)]++
	s := setup{nodes: size, groups: [][]int{[]int{0, 1, 2, 3, 4, 5, 6}[:size], w.random.Perm(size)}, keyspaces: bankKeyspaces,
		settings: []string{"probe-interval", "1h", "move-page-bytes", "16KiB", "table-history", "2s"}}
	x := &staleRun{watched: []int{0, 2}}
	switch aim {
	case "keyspace replaced":
		s.groups = append(s.groups, w.random.Perm(size))
		x.restoration = w.newRestoration(s)
		x.bank, x.watched = x.restoration.bank, []int{0, 3}
	case "shard switched":
		w.found(s)
		x.bank, x.watched = w.newBank(w.newTable(1, 1, nil)), []int{4, 5}
	case "epoch closed":
		s.nodes++
		fallthrough
	default:
		w.found(s)
		x.bank = w.newBank(nil)
	}
	w.await("accepted writes to execute", w.truth.acceptedAreExecuted)
	x.audit = w.auditStaleReads()
	near := w.random.Perm(size)[:(size-1)/3+1]
	x.laggard = w.nodes[near[0]]
	x.corrupt(near[1:])
	x.reader, x.other = x.newReader(near), x.newReader(pick(w, near, near, w.random.Perm(size)[:len(near)]))
	return x
}

// corrupt makes liars of some nodes. In most runs they vouch for old states.
func (x *staleRun) corrupt(ids []int) {
	w := x.w
	claims := pick(w, voucherClaims, []claim{staleClaim}, []claim{staleClaim}, []claim{staleClaim, postdatedClaim}, []claim{pick(w, voucherClaims...)})
	for _, id := range ids {
		n := w.nodes[id]
		switch w.random.IntN(12) {
		case 0:
			n.liar = &liar{n, pick(w, "mute", "lie", "lie", "equivocate")}
		case 1:
			w.improvise(n)
			n.improviser.left /= 8
		default:
			x.audit.addVoucher(n, claims)
			continue
		}
		n.stop() // it takes its seats again, as a liar
		n.start()
	}
}

func (x *staleRun) newReader(near []int) *staleReader {
	distances := make([]millis, len(x.w.nodes))
	for id := range distances {
		if !slices.Contains(near, id) {
			distances[id] = pick[millis](x.w, 12, 12, 30)
		}
	}
	return &staleReader{clientProcess: x.newProcess(distances), audit: x.audit, maxAge: longBound}
}

func (x *staleRun) anyMemo() account { return x.memos[pick(x.w, x.watched...)] }

func (x *staleRun) wait() { x.w.await("the bank's clients", x.idle) }

// begin starts an episode. The reader gets a horizon, and then the laggard hears late or nothing of the other nodes.
func (x *staleRun) begin(maxAge millis) {
	w := x.w
	x.reader.maxAge, x.other.maxAge = maxAge, pick(w, maxAge, 100, anyAge)
	if maxAge == anyAge {
		x.reader.put(x.anyMemo(), nil)
	}
	for range 2 { // the first may learn routes
		x.reader.get(x.anyMemo(), nil)
		x.wait()
	}
	lagging := rangeRun{rangeAudit: x.audit.spaces[0].rangeAudit}
	if w.oneIn(6) || x.hasMuteLiar() {
		lagging.lag()
		return
	}
	w.Coverage["replicas that were cut off"]++
	lagging.cutOff(x.laggard)
	episode := x.episodes
	w.after(longestLag, func() {
		if x.episodes == episode {
			w.net.drop = nil
		}
	})
}

// hasMuteLiar reports whether the groups need the laggard for a quorum. Without it they would write nothing that it
// could miss, and their view timeouts would double until a lock outlasts lockBound.
func (x *staleRun) hasMuteLiar() bool {
	return slices.ContainsFunc(x.w.nodes, func(n *node) bool { return n.lies() && n.liar.behaviour == "mute" })
}

// heal ends an episode, and gives the laggard some time to catch up.
func (x *staleRun) heal() {
	w, n := x.w, x.laggard
	x.wait()
	x.episodes++
	w.net.drop = nil
	x.reader, x.other = x.other, x.reader
	w.runUntil(second/2, func() bool {
		r := n.replica(1)
		return r != nil && r.Applied() == uint64(len(w.truth.ledger(1).slots))
	})
}

// readOften has the reader read the watched memos.
func (x *staleRun) readOften(count int, think millis) {
	r := x.reader
	r.reader.run(count, think, func(then func()) { r.readAny(x.anyMemo(), then) })
}

// writeOften has a client write the watched memos, and read each at once.
func (x *staleRun) writeOften(r *staleReader, count int, think millis) {
	r.writer.run(count, think, func(then func()) {
		memo := x.anyMemo()
		r.put(memo, func() {
			x.w.Coverage["stale reads after an own write"]++
			r.readStale(memo, then)
		})
	})
}

// outlastBound: the laggard stays behind for longer than the bound, while the reader renews its horizon.
func (x *staleRun) outlastBound() {
	bound := x.w.between(100, 300)
	x.begin(bound)
	x.writeOften(x.other, 4, bound/3)
	x.readOften(8, pick(x.w, bound/3, bound))
}

// pauseReader: the bound passes while the reader is paused, perhaps with a renewal under way.
func (x *staleRun) pauseReader() {
	w, bound := x.w, x.w.between(200, 400)
	x.begin(bound)
	if w.oneIn(2) {
		w.sleep(bound / 2)
		x.reader.readStale(x.anyMemo(), nil)
		w.sleep(w.between(1, 10))
	}
	x.reader.pause(bound+w.between(50, bound), pick(w, pauseKinds...))
	for _, i := range x.watched {
		x.other.put(x.memos[i], nil)
		x.reader.readStale(x.memos[i], nil)
	}
	x.readOften(2, 20)
}

// writeAndRead: within the bound, the reader may miss the writes of the other client, but not its own.
func (x *staleRun) writeAndRead() {
	x.begin(pick(x.w, longBound, longBound, anyAge))
	for _, i := range x.watched {
		x.other.put(x.memos[i], nil)
	}
	x.readOften(2, 10)
	x.wait()
	x.readOften(3, 10)
	x.w.sleep(x.w.between(0, 60))
	x.writeOften(x.reader, 2, 20)
}

// readBeforeCommit: a second correct replica is next to the reader, and gets its Commits late. It has prepared an
// acknowledged write, and answers early without it. With the laggard and the liars, that can be a quorum.
func (x *staleRun) readBeforeCommit() {
	w, r, memo := x.w, x.reader, x.anyMemo()
	x.begin(longBound)
	slow := w.nodes[pick(w, slices.DeleteFunc(slices.Clone(w.truth.dir.Group(1).Seats.Nodes), func(id int) bool {
		return w.nodes[id].lies() || w.nodes[id] == x.laggard
	})...)]
	r.distances[slow.id] = 0
	lags := w.net.drop
	w.delayFrames(w.between(150, 400), func(to *node, f *wire.Frame) bool {
		return to == slow && message.Kind(f.Kind) == message.KindCommit
	})
	waits := w.net.drop
	w.net.drop = func(from, to *node, f *wire.Frame) bool { return lags(from, to, f) || waits(from, to, f) }
	pick(w, r, x.other, x.other).put(memo, func() {
		for range 3 {
			if memo.home != nil {
				r.scanLinearizably(memo, nil)
			}
			r.readStale(memo, nil)
		}
		x.readOften(3, 10)
	})
}

// transferAndRead: the reader's transaction writes to group 1. Often the replies from there are lost, and
// the coordinator reports the commit.
func (x *staleRun) transferAndRead() {
	w, r := x.w, x.reader
	x.begin(pick(w, longBound, longBound, anyAge))
	from, to, patience := x.accounts[2], x.accounts[2*pick(w, x.watched...)], never
	if !w.oneIn(3) {
		r.deafTo, patience = r.writer.session(x.locate(to)), pick[millis](w, 100, 300, second)
	}
	r.transfer(from, to, patience, func(committed bool) {
		if committed && r.deafTo != nil {
			w.Coverage["stale reads after a commit without a part's reply"]++
		}
		r.readStale(to, func() { r.deafTo = nil })
	})
	x.other.reader.run(3, 60, func(then func()) { x.other.readAny(to, then) })
}

// moveAndReturn: the reader writes to a keyspace in another group. The laggard still has it from before.
func (x *staleRun) moveAndReturn() {
	w, memo := x.w, x.memos[0]
	x.watched = x.watched[:1] // that of the moving keyspace
	x.begin(longBound)
	began := w.now
	for _, target := range []uint64{0, 1} {
		if w.truth.dir.Owner(memo.home.name).ID == target { // a fault has cancelled the first move
			return
		}
		w.move(memo.home, target)
		x.writeOften(x.other, 4, 60)
		if w.oneIn(2) {
			x.readOften(4, 100)
		}
		w.settle()
		if target == 0 {
			x.reader.put(memo, nil)
		}
		x.wait()
	}
	if w.truth.dir.Owner(memo.home.name).ID == 1 && w.now-began < longBound {
		w.Coverage["keyspaces that returned within the bound"]++
	}
	x.readOften(4, 20)
}

// beside starts a change, and has both clients read and write until after its end.
func (x *staleRun) beside(start, await func()) {
	x.begin(pick(x.w, 200, longBound))
	start()
	x.writeOften(x.other, 3, 100)
	x.readOften(5, 100)
	await()
	x.writeOften(pick(x.w, x.reader, x.other), 2, 20)
	x.readOften(4, 50)
}

func (x *staleRun) split() { x.beside(func() { x.table.order(x.table.root(), 1) }, x.w.settle) }

func (x *staleRun) restore() {
	r := x.restoration
	r.stage()
	x.beside(func() { r.steer(directory.CompleteRestore) }, r.awaitEnd)
}

// changeMembers gives the seat of a correct node in group 1 to the spare one.
func (x *staleRun) changeMembers() {
	w := x.w
	nodes := slices.Clone(w.truth.dir.Group(1).Seats.Nodes)
	nodes[slices.IndexFunc(nodes, func(id int) bool { return !w.nodes[id].lies() && w.nodes[id] != x.laggard })] = len(w.nodes) - 1
	x.beside(func() { w.act(&directory.SetMembers{Group: 1, Nodes: nodes}) }, w.settle)
}

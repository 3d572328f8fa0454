package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
)

// watchSteps are the steps at which the watches campaign crashes nodes. The step also selects what
// happens to the watched keyspace.
var watchSteps = []string{"keys changed", "rights changed", "history compacted", "lease expired", "delete deferred", "keyspace deleted",
	"source sealed", "target open", "epoch closed", "shard switched", "participant committed", "keyspace replaced"}

// costlyWatchSteps take several times as long as the others, so only every second of their seeds has them.
var costlyWatchSteps = []string{"delete deferred", "source sealed", "target open", "keyspace replaced"}

// watches runs watchers that subscribe, under random faults and beside liars. Once the faults have
// healed, they must catch up, and then get each event from a subscription within a second.
func watches(w *world) {
	s := overlapping("move-page-bytes", "8KiB")
	s.nodes, s.keyspaces, s.clients, s.delegates, s.skew = 5, 1, 8, 3+hoarderKeys, pick[millis](w, 0, 50, 400)
	w.hostile.left = hostileSteps / 8
	aim := w.aimOf(watchSteps)
	if slices.Contains(costlyWatchSteps, aim) && w.seed/uint64(len(watchSteps))%2 == 1 {
		aim = watchSteps[0]
	}
	switch aim {
	case "shard switched":
		w.watchSplit(s)
	case "participant committed", "keyspace replaced":
		w.watchBank(s, aim == "keyspace replaced")
	default:
		w.watchKeyspace(s, aim)
	}
	w.truth.watching.audit()
}

// corruptSenders makes liars of so many members of the last group, in most runs.
func (w *world) corruptSenders(count int) {
	for _, seat := range w.random.Perm(3*count + 1)[:count] {
		switch n := w.nodes[w.founding.Groups[len(w.founding.Groups)-1].Nodes[seat]]; w.random.IntN(8) {
		case 0:
		case 1:
			n.liar = &liar{n, "mute"}
		case 2:
			n.liar = &liar{n, "lie"}
		default:
			w.improvise(n)
			n.improviser.left /= 8
		}
	}
}

// watchKeyspace has scribes write a keyspace, which may have access rules, while it moves, changes its members or is deleted.
func (w *world) watchKeyspace(s setup, aim string) {
	liars := 1
	switch {
	case aim == "epoch closed":
		s.nodes = 6
	case aim == "source sealed" || aim == "target open":
	case aim != "delete deferred" && w.oneIn(6):
		s.nodes, s.groups, liars = 7, [][]int{{0, 1, 2, 3, 4, 5, 6}}, 2
		w.Coverage["groups of seven"]++
	default:
		s.nodes, s.groups = 4, s.groups[:1]
	}
	w.found(s)
	w.corruptSenders(liars)
	k := w.truth.spaces[0]
	x, scribes := w.startWatching(k), []*scribe{w.newScribe(k), w.newScribe(k)}
	if aim == "rights changed" || (aim != "keyspace deleted" && w.oneIn(2)) {
		x.newGuard(k)
	}
	var deleteBulk func(int64) kv.Op
	if aim == "delete deferred" {
		deleteBulk = scribes[0].fillBulk()
		x.addWatcher(k, pick(w, kv.Prefix(bulkPrefix), kv.Interval{Key: bulkKey(0), End: bulkKey(4)}))
		for range 2 { // these keys are not among those that a range delete removes directly
			x.addWatcher(k, kv.Interval{Key: bulkKey(bulkKeys - 4), End: bulkKey(bulkKeys)})
		}
	}
	for len(x.watchers) < 3 {
		x.addWatcher(k, w.randomRanges(watchedKeys)...)
	}
	x.startFaults()
	scribes[0].run(scribes[0].next, 16, pick[millis](w, 5, 100))
	scribes[1].run(scribes[1].next, 10, 200)
	if x.hoarded = w.oneIn(4); x.hoarded {
		w.hoard(k)
	}
	if x.guard != nil {
		x.changeRights(3)
	}
	w.sleep(w.between(100, 600))
	x.change(scribes[0], aim, deleteBulk)
	if w.oneIn(6) {
		x.revokeKey(pick(w, x.watchers...), scribes[0])
	}
	w.sleep(second)
}

func (w *world) hoard(k *keyspace) {
	if h := w.newHoarder(k); w.oneIn(2) {
		h.run(36, 20, manyRanges())
	} else {
		h.run(10, 200, []changes.Span{{}})
	}
}

// change does what a step needs to happen.
func (s *watching) change(by *scribe, aim string, deleteBulk func(int64) kv.Op) {
	switch w, k := s.w, by.space; aim {
	case "history compacted":
		by.store(func(unique int64) kv.Op { return by.put(by.key(), unique) })
		by.begin(func(_ *client, unique int64) kv.Op { return by.compaction(unique) })
	case "lease expired":
		by.leaseOneKey()
		w.sleep(kv.MinTTL * second)
	case "delete deferred":
		s.deleteUnderWatchers(by, deleteBulk)
	case "keyspace deleted":
		by.store(func(unique int64) kv.Op { return by.put(by.key(), unique) })
		s.doomed = k
		w.command(k.deletion())
		w.await("the deletion", func() bool { return s.doomed == nil })
	case "source sealed", "target open":
		w.move(k, 0)
		w.settle()
	case "epoch closed":
		nodes := slices.Clone(w.truth.dir.Groups[1].Seats.Nodes)
		nodes[w.random.IntN(len(nodes))] = 5
		w.act(&directory.SetMembers{Group: 1, Nodes: nodes})
		w.settle()
	}
}

// deleteUnderWatchers runs a large delete. One watcher subscribes while it is unfinished, the others
// have done so before, and all ask for progress.
func (s *watching) deleteUnderWatchers(by *scribe, op func(int64) kv.Op) {
	w, late := s.w, s.watchers[len(s.watchers)-1]
	w.await("the watchers to subscribe", func() bool { return s.all((*watcher).subscribed) })
	if w.seed/uint64(2*len(watchSteps))%2 == 1 { // a crash would end the subscriptions before they can pass the delete
		w.faults.active = false
		defer func() { w.faults.active = true }()
	}
	o := by.begin(func(_ *client, unique int64) kv.Op { return asRoot(op(unique)) })
	w.await("a large delete", func() bool { return o.executed != nil || o.refused })
	late.restart(late.chronicle().last)
	w.sleep(tick)
	for _, x := range s.watchers {
		x.requestProgress(x.chronicle().last)
	}
	w.sleep(second / 4)
}

// watchSplit has watchers follow a shard into its children.
func (w *world) watchSplit(s setup) {
	s = withTable(s, "move-page-bytes", "4KiB")
	s.clients = 24
	w.found(s)
	w.corruptSenders(1)
	t := w.newTable(1, 1, nil)
	x := w.startWatching(t.root())
	x.table = t
	for range 2 {
		x.addWatcher(t.root(), w.randomRanges([]string{"key0", "key3", "key6", "ney0", "ney3", "ney6", "row"})...)
	}
	x.startFaults()
	t.fill(4, 600)
	t.run(16, 100, t.step)
	t.order(t.root(), pick[uint8](w, 1, 1, 2))
	w.await("the end of the split", func() bool { return w.Coverage["split recorded"] > 0 })
	w.sleep(second / 2)
	t.audit()
}

// watchBank has watchers follow transactions across keyspaces, and perhaps a restore of those.
func (w *world) watchBank(s setup, restore bool) {
	s.groups, s.keyspaces, s.clients = [][]int{firstFour, w.random.Perm(5)[:4], {1, 2, 3, 4}}, bankKeyspaces, founderClients
	var r *restoration
	var b *bank
	if restore {
		r = w.newRestoration(s)
		b = r.bank
	} else {
		w.found(s)
		b = w.newBank(nil)
	}
	w.corruptSenders(1)
	for _, n := range w.nodes {
		if n.lies() { // it takes its seats again, as a liar
			n.stop()
			n.start()
		}
	}
	spaces := []*keyspace{b.accounts[0].home, b.accounts[2].home}
	x := w.startWatching(spaces...)
	for _, k := range spaces {
		x.addWatcher(k, pick(w, accountKeys, kv.Prefix([]byte("account"))))
	}
	x.startFaults()
	t := b.tellers[0]
	t.run(4, 100, func(then func()) { t.transact(t.between(w.random.IntN(2), 2+w.random.IntN(2), 2*second), never, then) })
	if restore {
		r.stage()
		r.complete()
		t.run(1, 100, t.pay)
	}
	w.await("the bank's clients", b.idle)
	b.audit()
}

// randomRanges returns a few single keys, prefixes and ranges, which may overlap.
func (w *world) randomRanges(keys []string) (ranges []kv.Interval) {
	for range w.between(1, 3) {
		a, b := pick(w, keys...), pick(w, keys...)
		between := kv.Interval{Key: []byte(min(a, b)), End: []byte(max(a, b) + "0")}
		ranges = append(ranges, pick(w, kv.Key([]byte(a)), kv.Prefix([]byte(a[:1])), between, between))
	}
	return ranges
}

// addWatcher starts one with random options.
func (s *watching) addWatcher(k *keyspace, ranges ...kv.Interval) {
	w := s.w
	sel := selection{ranges: append(ranges, kv.Prefix(probePrefix)), previous: w.oneIn(2),
		window: pick(w, subscription.MinWindow, 2*subscription.MinWindow, 64<<10, subscription.MaxWindow)}
	if s.guard != nil {
		sel.user = pick(w, limitedUser, limitedUser, limitedUser, kv.Root)
	}
	x := s.newWatcher(k, w.takeKey(&w.users), sel, s.randomStart(k))
	x.sloth = pick[millis](w, 0, 0, 0, 30, second)
}

// randomStart returns the next revision, an earlier one, or one that does not exist yet.
func (s *watching) randomStart(k *keyspace) int64 {
	c := s.chronicles[k]
	from := max(c.last+pick[int64](s.w, 1, 1, 0, -1, -3, -10, 3), 1)
	if c.breaksIn(0, c.last) {
		return max(from, c.last+1)
	}
	return from
}

// startFaults adds losses of updates and lagging replicas to the usual faults, and has the watchers'
// callers ask for progress and start again.
func (s *watching) startFaults() {
	w := s.w
	w.startFaults(watchSteps)
	s.lossRate = pick(w, 0, 15, 60)
	for range w.random.IntN(3) {
		w.after(w.between(0, 2*second), func() { s.lag(pick(w, w.nodes...)) })
	}
	for range 6 {
		w.after(w.between(0, 2*second), func() {
			if x := pick(w, s.watchers...); w.faults.active && w.oneIn(3) && s.table == nil {
				x.restart(s.randomStart(x.c.space))
			} else {
				x.requestProgress(pick(w, 0, x.chronicle().last))
			}
		})
	}
}

// lag keeps a node from hearing of the others for a moment. If it is nil, all nodes get their
// commits late, so that clients accept results that no replica has executed.
func (s *watching) lag(laggard *node) {
	w := s.w
	if !w.faults.active {
		return
	}
	w.Coverage["lagging replicas"]++
	w.delayFrames(w.between(100, 400), func(to *node, f *wire.Frame) bool {
		return to == laggard || (laggard == nil && message.Kind(f.Kind) == message.KindCommit)
	})
}

// delayFrames holds some frames between nodes back until a time has passed.
func (w *world) delayFrames(length millis, late func(to *node, f *wire.Frame) bool) {
	until := w.now + length
	w.net.drop = func(from, to *node, f *wire.Frame) bool {
		if w.now >= until || from == nil || to == nil || !late(to, f) {
			return false
		}
		to.miss(from)
		w.after(until-w.now, delivery{from, to, f}.repeat)
		return true
	}
}

// changeRights makes so many changes in turn. Some watchers start again as soon as one is acknowledged.
func (s *watching) changeRights(count int) {
	w := s.w
	w.after(w.between(50, 500), func() {
		if count == 0 || !w.faults.active {
			return
		}
		lagging := w.oneIn(2)
		if lagging {
			s.lag(pick(w, nil, nil, pick(w, w.nodes...)))
		}
		s.guard.change(func(r *ruleChange) {
			for _, x := range s.watchers {
				if r.concerns(x) && w.faults.active && (lagging || w.oneIn(4)) {
					x.restart(s.randomStart(x.c.space))
				}
			}
			s.changeRights(count - 1)
		})
	})
}

// revokeKey takes a watcher's client key from the cluster, and then writes a key that it selects.
func (s *watching) revokeKey(x *watcher, by *scribe) {
	w := s.w
	w.command(&directory.RevokeClient{Key: x.c.key})
	w.await("the revocation", func() bool { return w.truth.settled && !x.presentRights().admitted })
	by.store(func(unique int64) kv.Op { return kv.Put{Key: probePrefix, Value: fmt.Append(nil, unique)} })
	w.sleep(second / 2)
	x.stop()
	w.Coverage["keys of watchers revoked"]++
}

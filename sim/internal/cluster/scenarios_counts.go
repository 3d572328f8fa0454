package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// A delete of a long range waits while later slots count its keys (kv/count.go). In these scenarios its
// client falls silent after the first attempt, so that something can happen to the stored count.
const (
	countTag = 14 // of its rows

	// A scan pays for the bytes of a key, and twice for zeros. These keys take three steps, and half of them two.
	wideKeys     = 200
	wideKeyZeros = 8000
)

var widePrefix = []byte("w")

func wideKey(i int) []byte {
	return append(fmt.Appendf(nil, "%s%04d", widePrefix, i), make([]byte, wideKeyZeros)...)
}

// waitingRows are those of a reference while an operation runs.
type waitingRows struct {
	referenceRows
	waited *bool
}

// Postpone serves a delete that waits for its count.
func (r waitingRows) Postpone() { *r.waited = true }

func (k *keyspace) hasCount() bool {
	_, _, ok := k.rows.First([]byte{countTag}, 8)
	return ok
}

// execute runs an operation on the reference. It requires that a counted delete reports what a read finds.
func (k *keyspace) execute(call machine.Call) (result []byte, waited bool) {
	w := k.w
	var before kv.Reply
	if k.hasCount() {
		before = k.read(kv.Range{Interval: kv.Prefix(widePrefix), CountOnly: true})
	}
	result = w.reference().Execute(waitingRows{k.rows, &waited}, call)
	if waited {
		w.Coverage["deletes that waited for a count"]++
	}
	found, counted := before.(kv.RangeReply)
	if !counted {
		return result, waited
	}
	r, err := kv.DecodeResult(result)
	w.check(err)
	if reply, ok := r.Reply.(kv.DeleteReply); ok {
		deleted := found.Count - k.read(kv.Range{Interval: kv.Prefix(widePrefix), CountOnly: true}).(kv.RangeReply).Count
		w.require(reply.Deleted == deleted, "I8: a delete in %s reports %d of its %d keys", k.name, reply.Deleted, deleted)
	}
	return result, waited
}

func wideDeletion(_ *client, unique int64) kv.Op {
	return kv.DeleteRange{Interval: kv.Interval{Key: widePrefix, End: fmt.Append(nil, "x", unique)}}
}

// changeWide creates, overwrites or deletes a few wide keys.
func changeWide(c *client, unique int64) kv.Op {
	at := c.w.random.IntN(wideKeys + 20)
	if c.w.oneIn(2) {
		return kv.DeleteRange{Interval: kv.Interval{Key: wideKey(at), End: fmt.Append(wideKey(at+c.w.random.IntN(3)), unique)}}
	}
	return kv.Put{Key: wideKey(at), Value: fmt.Append(nil, unique)}
}

// interruptDelete fills a keyspace, and begins to delete its keys beside a writer and random faults. It
// returns the answer, for which the client asks again only after a change.
func (w *world) interruptDelete(writer *client, change func()) kv.Result {
	k := writer.space
	writer.fill(wideKey, wideKeys, 0)
	w.startFaults([]string{"count begun"})
	deleter := w.user(k)
	o := deleter.begin(wideDeletion)
	writer.run(changeWide, 10, 5)
	w.await("a count", k.hasCount)
	delete(w.net.endpoints, deleter.key)
	w.reach("count begun", w.nodes[pick(w, w.truth.dir.Owner(k.name).Seats.Nodes...)], k.owner.id)
	writer.do(slices.Repeat([]workload{changeWide}, 10)...)
	writer.do(compaction)
	writer.load++
	w.await("the writer", writer.idle)

	change()
	w.require(o.executed == nil, "usage: the delete has not waited for the change")
	w.net.endpoints[deleter.key] = deleter
	deleter.step()
	w.await("the delete", func() bool { return o.done })
	r, err := kv.DecodeResult(o.result)
	w.check(err)
	return r
}

func (w *world) requireDeleted(r kv.Result, least, most int64) {
	reply, _ := r.Reply.(kv.DeleteReply)
	w.require(least <= reply.Deleted && reply.Deleted <= most, "I8: the delete ends with %v and %d keys", r.Code, reply.Deleted)
}

// transferredDelete: one replica gets a count by a state transfer, and then all restart.
func transferredDelete(w *world) {
	w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1})
	writer := w.user(w.truth.spaces[0])
	w.requireDeleted(w.interruptDelete(writer, func() {
		transfers := w.Coverage["state transfers"]
		w.hold(3)
		for range 60 { // more slots than the archive and a checkpoint interval
			writer.do(increment)
		}
		w.release()
		writer.run(increment, 200, 0)
		w.await("a state transfer", func() bool { return w.Coverage["state transfers"] > transfers })
		writer.load++
		w.hold(firstFour...)
		w.release()
	}), wideKeys/2, 2*wideKeys)
}

// movedDelete: a count moves with its keyspace.
func movedDelete(w *world) {
	w.found(overlapping("move-page-bytes", "1MiB"))
	k := w.truth.spaces[0]
	w.requireDeleted(w.interruptDelete(w.user(k), func() {
		w.move(k, 0)
		w.settle()
		w.require(k.owner.id == 0 && k.hasCount(), "I12: the count has not moved")
	}), wideKeys/2, 2*wideKeys)
}

// splitDelete: the children of a shard count their own keys.
func splitDelete(w *world) {
	w.found(withTable(overlapping("move-page-bytes", "1MiB")))
	t := w.newTable(1, 1, nil)
	r := w.interruptDelete(t.client(t.root()), func() {
		t.order(t.root(), 1)
		w.await("the end of the split", func() bool { return w.Coverage["split recorded"] > 0 })
	})
	w.require(r.Code == kv.CodeSplit, "I19: a delete in a shard that has split ends with %v", r.Code)
	for _, k := range t.leaves() {
		keys := k.read(kv.Range{Interval: kv.Prefix(widePrefix), CountOnly: true}).(kv.RangeReply).Count
		t.send(k, wideDeletion, func(r kv.Result) { w.requireDeleted(r, keys, keys) })
	}
	w.await("the deletes", t.idle)
}

// restorable is the key-value machine, with its restores recorded too.
type restorable struct{ recorder }

// FinishRestore implements machine.Restorer.
func (m restorable) FinishRestore(rows machine.Rows, call machine.Call) {
	m.finishRestore(m.Machine, rows, call)
}

// restoredDelete: a count from before a restore says nothing about the restored keys.
func restoredDelete(w *world) {
	const saved = 3
	s := overlapping()
	s.custom = &custom{reference: kv.Machine{}, tapped: func(t tap) machine.Machine { return restorable{recorder{tap: t}} },
		write: func(unique int64) []byte { return increment(nil, unique).Encode() },
		read:  func(unique int64) []byte { return readAll(nil, unique).Encode() }}
	w.found(s)
	k := w.truth.spaces[0]
	writer := w.user(k)
	writer.fill(wideKey, saved, 0)
	w.await("the reference to repeat the puts", w.truth.acceptedAreExecuted)
	backup := k.backUp()
	w.requireDeleted(w.interruptDelete(writer, func() {
		w.faults.active = false // they could cancel it
		w.require(k.restore(backup), "restore: it has not finished")
	}), saved, saved)
}

package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// waitBound is how long an operation waits for an abandoned lock while there are no faults.
const waitBound = 2 * second

// silenceBound is how long after its deadline an unanswered part makes a keyspace count as lost.
const silenceBound = 8 * second

// call runs an operation, and waits for its result.
func (t *teller) call(k *keyspace, op kv.Op) kv.Result {
	var result *kv.Result
	t.send(k, op, func(r kv.Result) { result = &r })
	t.w.await("a result", func() bool { return result != nil })
	return *result
}

// mustCommit runs a draft that nothing may stop, and waits until it is applied.
func (t *teller) mustCommit(tx *transaction) {
	t.transact(t.sign(tx, 2*second), never, nil)
	t.w.within(waitBound, "a commit", func() bool { return !slices.ContainsFunc(tx.parts, func(p *part) bool { return !p.applied }) })
}

// abandon sends all parts of a draft but one, which it returns.
func (t *teller) abandon(tx *transaction, missing int) *part {
	sent := slices.Delete(slices.Clone(t.sign(tx, 9*second).parts), missing, missing+1)
	t.offer(sent...)
	t.awaitLocks(sent...)
	return tx.parts[missing]
}

// abandonedLocks: each kind of waiter ends a transaction that lacks a part, in the same group or
// in another. The missing part then comes before its deadline.
func abandonedLocks(w *world) {
	b, t := w.openBank(false)
	waiters := []func(account){
		func(a account) { t.touch(a, nil) },
		func(a account) { t.read(a.home, accountKeys, nil) },
		func(a account) { t.scan(a.home, nil) },
		func(a account) { t.newQuery(a).round(0, nil) },
		func(a account) {
			t.update(a, b.accounts[5], 2, func(done bool) { w.require(done, "I9: an update has failed in its turn") })
		},
	}
	for i, c := range []struct{ to, missing, wanted int }{{2, 1, 0}, {2, 0, 2}, {6, 1, 0}, {6, 0, 6}, {2, 2, 2}} {
		slow, tx := b.newTeller(), b.transfer(b.accounts[0], b.accounts[c.to])
		if c.missing == 2 {
			b.guard(tx, b.accounts[4])
		}
		late := slow.abandon(tx, c.missing)
		waiters[(uint64(i)+w.seed)%uint64(len(waiters))](b.accounts[c.wanted])
		w.within(waitBound, "a waiter to end an abandoned lock", b.idle)
		w.sleep(3 * second)
		slow.offer(late)
		b.drain()
	}
	b.audit()
}

// overtakenFence: a part is in a batch that has yet to commit when its group is asked for the fence.
func overtakenFence(w *world) {
	b, t := w.openBank(false)
	for _, c := range []struct {
		slow   uint64
		wanted int
	}{{2, 0}, {1, 2}} {
		w.net.drop = func(_, _ *node, f *wire.Frame) bool {
			return f.Group == c.slow && message.Kind(f.Kind) == message.KindCommit
		}
		t.transact(t.between(0, 2, 9*second), never, nil)
		t.later(second/4, func() { t.touch(b.accounts[c.wanted], nil) })
		w.sleep(waitBound)
		b.drain()
	}
	b.audit()
	w.require(w.Coverage["parts that overtook their fence"] == 2, "setup: a part has not overtaken its fence")
}

// movedFence: a fence still refuses its part after a move.
func movedFence(w *world) {
	b, t := w.openBank(false)
	late := t.abandon(b.transfer(b.accounts[0], b.accounts[2]), 1)
	t.touch(b.accounts[0], nil)
	b.drain()
	w.move(late.k, 0)
	w.settle()
	t.offer(late)
	b.audit()
	w.require(w.Coverage["parts that met a moved fence"] > 0, "setup: the part has not met its fence")
}

// hotAccount: every update of one account commits.
func hotAccount(w *world) {
	b, _ := w.openBank(false)
	for i := range 4 {
		const attempts = 4
		t := b.newTeller()
		t.run(4, 0, func(then func()) {
			t.update(b.accounts[0], b.accounts[2+i], attempts, func(done bool) {
				w.require(done, "I9: an update of a hot account has failed %d times", attempts)
				then()
			})
		})
	}
	b.audit()
	w.require(w.Coverage["commits after a turn"] > 0, "setup: no update has queued")
}

// silentGroup: while a group has no quorum, parts that name it are refused. Those that name a
// coordinator which waits for it are not.
func silentGroup(w *world) {
	b, t := w.openBank(false)
	w.hold(8, 9, 10)
	tx := b.transfer(b.accounts[0], b.accounts[4])
	b.guard(tx, b.accounts[2])
	lost := t.abandon(tx, 2).k
	w.sleep(twophase.Window + silenceBound)
	t.mustCommit(b.transfer(b.accounts[1], b.accounts[5]))
	p := t.between(1, 3, second).parts[0]
	w.require(t.call(p.k, p.request()).Code == kv.CodeConflict, "I9: a part without a ticket that needs a lost group is no conflict")
	p.tx.ticket = t.ticket()
	reply := t.call(p.k, p.request()).Reply
	w.require(reply == kv.RefusalReply{Silent: string(lost.name)}, "I9: a part that needs a lost group gets %+v", reply)
	b.drain()
	t.mustCommit(b.transfer(b.accounts[1], b.accounts[3]))
	b.audit()
}

// silence loses the notices of a group until another has had reason to refuse parts that name it.
func (r rogue) silence() {
	w, meddle := r.w, r.w.net.drop
	w.await("the bank's clients", r.idle)
	r.block(func(_ *node, n twophase.Notice) bool { return w.truth.dir.Owner([]byte(n.From)).ID == 2 })
	r.offer(r.between(0, 2, second).parts...)
	w.sleep(2*second + silenceBound)
	r.update(r.accounts[1], r.accounts[3], 2, func(bool) {})
	w.sleep(w.between(100, second))
	w.net.drop = meddle
}

// vanishedKey: the markers exist only between a query's two looks at the first, and it sees the
// second meanwhile. A deletion, a compacted deletion and a restore must each fail its check.
func vanishedKey(w *world) {
	r := w.newRestoration(apart())
	t, first := r.tellers[0], r.memos[0].home
	flip := func() { t.mustCommit(r.flip()) }
	compact := func() {
		flip()
		t.call(first, kv.Put{Key: []byte("later")})
		t.call(first, kv.Compact{Revision: int64(first.revision())})
		w.sleep(second)
	}
	restore := func() {
		w.command(&r.command)
		r.uploadAll(r.planned...)
		r.steer(directory.CompleteRestore)
		r.awaitEnd()
	}
	for _, remove := range []func(){flip, compact, restore} {
		q := t.newQuery()
		ask := func(i int) kv.Result { return t.call(q.tx.parts[i].k, q.reader.Op(i)) }
		missing := ask(0)
		flip()
		q.step([]kv.Result{missing, ask(1)})
		unchanged := ask(1)
		remove()
		q.step([]kv.Result{ask(0), unchanged})
		q.round(0, nil)
		r.drain()
	}
	w.require(w.Coverage["lock-free reads of missing keys"] == 3, "I9: a query of an idle bank has failed")
	r.audit()
}

// lightReads: a query and a scan wait for a write that was acknowledged before they began.
func lightReads(w *world) {
	b, t := w.openBank(false)
	b.blockDecisions()
	t.commitHalf(t.between(0, 2, 5*second))
	t.newQuery(b.accounts[0], b.accounts[2]).round(0, nil)
	t.scan(b.accounts[2].home, nil)
	w.sleep(second)
	b.audit()
}

// distantGroups: with 150 ms between all nodes, ending an abandoned transaction takes seconds. No
// keyspace may take another for lost meanwhile.
func distantGroups(w *world) {
	w.abandonAtADistance(150, []abandonment{{1, 0, 0}, {0, 2, 0}, {2, 2, 0}, {1, 0, 9 * second}, {0, 2, 9 * second}, {2, 2, 9 * second}})
}

// farthestGroups is the same with up to 300 ms, for transactions that a waiter ends.
func farthestGroups(w *world) {
	w.abandonAtADistance([]millis{200, 300, 250}[w.seed%3], []abandonment{{1, 0, 0}, {0, 2, 0}, {2, 2, 0}})
}

// abandonment is a transaction that lacks one part, and one of whose accounts is wanted after some time.
type abandonment struct {
	missing, wanted int
	unnoticed       millis
}

func (w *world) abandonAtADistance(delay millis, cases []abandonment) {
	b, t := w.openBank(false)
	w.configure("view-timeout", "2s")
	w.sleep(second)
	w.net.delay = delay
	for _, c := range cases {
		tx := b.transfer(b.accounts[0], b.accounts[2])
		b.guard(tx, b.accounts[4])
		b.newTeller().abandon(tx, c.missing)
		w.sleep(c.unnoticed)
		t.touch(b.accounts[c.wanted], nil)
		for range 40 {
			probe := b.transfer(b.accounts[c.wanted], b.accounts[2-c.wanted])
			probe.ticket = t.ticket()
			p := t.sign(probe, 2*second).parts[0]
			t.send(p.k, p.request(), func(r kv.Result) {
				refusal, _ := r.Reply.(kv.RefusalReply)
				w.require(refusal.Silent == "", "I9: %+v: the healthy keyspace %s counts as lost", c, refusal.Silent)
			})
			w.sleep(second / 4)
		}
		w.await("the transactions to end", func() bool { return b.idle() && !b.open() })
	}
	b.audit()
}

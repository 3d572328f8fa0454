package cluster

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// transactionSteps are the steps at which the transactions campaign crashes nodes.
var transactionSteps = []string{"coordinator prepared", "participant prepared", "notice stated", "coordinator committed", "participant committed",
	"commit finished", "cancellation executed", "coordinator aborted", "participant aborted", "outcome expired", "operation waited", "keyspace paused",
	"coordinator fenced", "participant fenced", "fence expired", "caller queued",
	"source sealed", "target open", "shard switched", "epoch closed", "keyspace deleted", "version applied", "silent keyspace named"}

// never is a client's patience that no scenario exhausts.
const never = 3600 * second

// transactions runs a bank with a rogue under random faults, while the cluster changes in one way.
// The faults then end, and the rogue goes on.
func transactions(w *world) {
	change := w.aimOf(transactionSteps)
	if slices.Index(transactionSteps, change) < slices.Index(transactionSteps, "coordinator fenced") {
		if change = ""; w.oneIn(4) {
			change = pick(w, "source sealed", "shard switched", "epoch closed", "keyspace deleted", "version applied", "outage")
		}
	}
	s := overlapping("table-history", "2s", "move-page-bytes", "8KiB")
	s.groups, s.keyspaces = append(s.groups, w.random.Perm(5)[:4]), bankKeyspaces
	if s.skew = pick[millis](w, 0, 50, 400, 700); s.skew > 0 {
		w.Coverage["skewed clocks"]++
	}
	if w.oneIn(4) {
		w.limit(pick(w, 2, 10), pick[millis](w, 0, 300))
		w.Coverage["slow links"]++
	}
	if change == "version applied" {
		s.version = previousVersion
	}
	w.hostile.left = hostileSteps / 4
	w.found(s)
	if w.unscripted || w.oneIn(2) {
		w.corrupt(w.random.IntN(5))
	}
	var t *table
	if change == "shard switched" {
		t = w.newTable(w.random.Uint64N(3), 1, nil)
	}
	b := w.newBank(t)
	r := b.newRogue()
	w.startFaults(transactionSteps)
	w.net.drop = b.meddle(pick(w, 5, 20, 100))
	other := b.newTeller()
	w.skipDraw(2)
	for _, x := range []*teller{b.tellers[0], other} {
		x.run(4, pick[millis](w, 10, 100), x.step)
	}
	r.run(1, 100, r.step)
	if change == "" {
		other.later(w.between(0, second), other.raceFence)
	}
	b.forgeOften(4)
	w.sleep(w.between(0, 100))
	r.change(change)
	w.await("the bank's clients", b.idle)
	w.faults.active, w.net.drop = false, nil
	r.run(1, 100, r.step)
	b.tellers[0].run(1, 100, b.tellers[0].step)
	b.audit()
}

// change makes one that meets the rogue's locks and fences. It is named after one of its steps.
func (r rogue) change(step string) {
	w, a := r.w, pick(r.w, r.accounts...)
	fence := func(a account) {
		if !w.oneIn(3) {
			r.provokeFence(a)
		}
	}
	switch step {
	case "coordinator fenced", "participant fenced", "fence expired":
		r.provokeFence(a)
		r.raceFence()
		r.provokeFence(pick(w, r.accounts...))
		r.later(3*second, nil) // the faults last until a fence expires
	case "caller queued":
		r.lock(a, second)
		r.tellers[0].run(2, 100, r.tellers[0].contend)
	case "source sealed", "target open":
		fence(a)
		r.lock(a, w.between(second/4, second))
		w.move(a.home, (a.home.owner.id+1+w.random.Uint64N(2))%3)
	case "shard switched":
		fence(r.accounts[len(r.accounts)-1])
		r.lock(r.accounts[len(r.accounts)-1], w.between(second/4, second))
		r.table.order(r.table.root(), pick[uint8](w, 1, 2))
		w.settle()
		t := r.tellers[0] // its first transfer finds the pointer
		t.run(3, 50, func(then func()) { t.transact(t.between(pick(w, 8, 9, 10, 11), w.random.IntN(8), second), never, then) })
	case "epoch closed":
		fence(a)
		r.lock(a, w.between(second/2, 2*second))
		r.replaceMember(w.truth.dir.Owner(a.home.name))
	case "keyspace deleted":
		tx := r.transfer(r.accounts[0], r.accounts[2])
		if r.log(tx); w.oneIn(2) {
			slices.Reverse(tx.parts)
		}
		r.offer(r.sign(tx, 2*second).in(r.journal), tx.parts[1])
		r.later(w.between(1, second/2), func() { r.offer(tx.in(r.accounts[0].home)) })
		r.doomed = r.journal
		w.command(r.journal.deletion())
	case "version applied":
		r.lock(a, w.between(second, 3*second))
		w.startUpgrade()
		r.raceFence()
		r.tellers[0].run(4, 300, r.tellers[0].step)
		w.awaitUpgrade()
		r.raceFence()
	case "silent keyspace named":
		r.silence()
	case "outage":
		w.await("the bank's clients", r.idle)
		r.offer(r.attempt(second).parts...)
		w.sleep(w.between(1, 80))
		w.hold(w.truth.dir.Owner(a.home.name).Seats.Nodes[:pick(w, 2, 3, 4)]...)
		w.sleep(twophase.Retention + 5*second)
		w.release()
		w.Coverage["long outages"]++
	}
}

// replaceMember gives a seat to the spare node. If it is a liar's seat, that node lies too.
func (b *bank) replaceMember(g *directory.Group) {
	w, nodes := b.w, slices.Clone(g.Seats.Nodes)
	seat := slices.IndexFunc(nodes, func(id int) bool { return w.nodes[id].liar != nil })
	if seat >= 0 {
		w.nodes[5].liar = &liar{n: w.nodes[5]} // a mute one would never take the seat
		w.Coverage["successive liars"]++
	}
	nodes[max(seat, 0)] = 5
	w.act(&directory.SetMembers{Group: g.ID, Nodes: nodes})
	b.forgeOften(4)
}

// openBank founds three groups without a common node. The accounts 0 and 1 are in group 1, 2 and
// 3 in group 2, 4 and 5 in group 0, and 6 and 7 in another keyspace of group 1. Any others are in
// a table in group 1.
func (w *world) openBank(hasTable bool) (*bank, *teller) {
	s := apart()
	s.keyspaces, s.settings = bankKeyspaces, append(s.settings, "table-history", "2s")
	w.found(s)
	var t *table
	if hasTable {
		t = w.newTable(1, 1, nil)
	}
	b := w.newBank(t)
	return b, b.tellers[0]
}

// between signs a transfer from one account to another, by their numbers.
func (t *teller) between(from, to int, lifetime millis) *transaction {
	return t.sign(t.transfer(t.accounts[from], t.accounts[to]), lifetime)
}

// awaitLocks waits until parts are prepared.
func (b *bank) awaitLocks(parts ...*part) {
	b.w.await("parts to be prepared", func() bool { return !slices.ContainsFunc(parts, func(p *part) bool { return !p.accepted }) })
}

// commitHalf has the coordinator commit a transaction whose decision is blocked.
func (t *teller) commitHalf(tx *transaction) {
	t.transact(tx, never, nil)
	t.w.await("the coordinator to commit", func() bool { return t.idle() && tx.parts[0].applied })
}

// busyBank: without faults, transfers commit and a snapshot that pauses them succeeds.
func busyBank(w *world) {
	b, t := w.openBank(true)
	for range 3 {
		x := b.newTeller()
		x.run(15, 10, x.step)
	}
	b.drain()
	w.sleep(5 * twophase.MaxPause) // so that every keyspace allows a pause
	for _, x := range b.tellers[1:] {
		x.run(10, 0, x.pay)
	}
	w.sleep(second / 10)
	taken := w.Coverage["paused snapshots"]
	t.snapshot(true, nil)
	w.within(second, "a snapshot of a busy bank", func() bool { return w.Coverage["paused snapshots"] > taken })
	b.audit()
	w.require(w.Coverage["commits of Then"] > 0, "I9: no transfer has committed")
	w.requireNoViewChange()
}

// everyTrick: a rogue does all that it can, beside a correct client and without faults.
func everyTrick(w *world) {
	b, t := w.openBank(false)
	r := b.newRogue()
	for _, x := range tricks {
		t.pay(nil)
		r.play(x)
		b.drain()
	}
	b.audit()
}

// idleGroups: locks end although nothing but their transactions' notices reaches any group.
func idleGroups(w *world) {
	b, t := w.openBank(false)
	for _, to := range []int{2, 6} {
		for side := range 2 {
			tx := t.between(0, to, second)
			t.offer(tx.parts[side])
			b.awaitLocks(tx.parts[side])
			b.drain()
		}
	}
	b.audit()
}

// latePart: a part arrives when the other keyspace has concluded from its absence.
func latePart(w *world) {
	b, t := w.openBank(false)
	for late := range 2 {
		tx := t.between(0, 2, second)
		t.offer(tx.parts[1-late])
		b.drain()
		t.offer(tx.parts[late])
		b.drain()
	}
	b.audit()
}

// slowBatch: a part is proposed before its deadline, and executes long after it.
func slowBatch(w *world) {
	b, t := w.openBank(false)
	for _, slow := range []uint64{1, 2} {
		w.net.drop = func(_, _ *node, f *wire.Frame) bool {
			return f.Group == slow && message.Kind(f.Kind) == message.KindCommit
		}
		tx := t.between(0, 2, second/2)
		t.transact(tx, never, nil)
		w.sleep(4 * second)
		b.drain()
		w.require(tx.prepared(), "setup: the batch has not kept its time")
	}
	b.audit()
}

// replayedParts: a client sends the parts of a finished transaction again before its deadline.
func replayedParts(w *world) {
	b, t := w.openBank(false)
	t.transact(t.between(0, 2, 9*second), never, nil)
	b.drain()
	w.sleep(2 * second)
	t.replay()
	b.audit()
}

// foreignCancel: another client asks to cancel a transaction that waits for a part.
func foreignCancel(w *world) {
	b, t := w.openBank(false)
	tx := t.between(0, 2, 5*second)
	t.offer(tx.parts[0])
	b.awaitLocks(tx.parts[0])
	b.newTeller().cancel(tx, func() { t.offer(tx.parts[1]) })
	b.audit()
}

// falseNotices: with a liar in each group, the vote of a missing part, an abort and the wish for a fence are forged.
func falseNotices(w *world) {
	b, t := w.openBank(false)
	for _, id := range []int{3, 7, 11} {
		w.nodes[id].liar = &liar{n: w.nodes[id]}
	}
	half, whole := t.between(0, 2, 2*second), t.between(1, 3, 2*second)
	t.offer(half.parts[0], whole.parts[1])
	b.awaitLocks(half.parts[0], whole.parts[1])
	for range 3 {
		b.forge(twophase.Notice{Link: half.parts[0].link(half.parts[1]), Kind: twophase.VoteThen})
		b.forge(twophase.Notice{Link: whole.parts[1].link(whole.parts[0]), Kind: twophase.Abort})
		b.forge(twophase.Notice{Link: whole.parts[0].link(whole.parts[1]), Kind: twophase.UrgeThen})
		w.sleep(second / 5)
	}
	t.offer(whole.parts[0])
	b.audit()
	w.require(w.Coverage["coordinator fenced"] == 0, "I13: liars have had a part fenced")
}

// liarsInTurn: the statements of liars in different seats add up neither across a move nor across epochs.
func liarsInTurn(w *world) {
	b, t := w.openBank(false)
	b.block(func(*node, twophase.Notice) bool { return true })
	tx := t.between(0, 4, second)
	t.offer(tx.parts[0])
	b.awaitLocks(tx.parts[0])
	lie := func(id int) {
		w.settle()
		w.await("correct nodes to catch up", w.caughtUp())
		(&liar{n: w.nodes[id]}).forge(twophase.Notice{Link: tx.parts[0].link(tx.parts[1]), Kind: twophase.VoteThen})
		w.awaitStep("notice stated")
	}
	lie(7)
	w.move(tx.parts[0].k, 2)
	lie(10)
	w.act(&directory.SetMembers{Group: 2, Nodes: []int{8, 9, 4, 11}})
	lie(9)
	b.audit()
}

// movingCoordinator: a participant can reach only the target of its coordinator's unfinished move.
func movingCoordinator(w *world) {
	b, t := w.openBank(false)
	b.blockDecisions()
	tx := t.between(0, 4, second)
	t.commitHalf(tx)
	w.net.drop = func(from, _ *node, f *wire.Frame) bool {
		return carries(f, &control.Page{}) || carries(f, &control.Notices{}) && from.id/4 == 1
	}
	w.move(tx.parts[0].k, 2)
	w.sleep(2 * lockBound)
	w.require(tx.parts[1].locked, "setup: the participant has heard of the commit")
	b.block(func(from *node, _ twophase.Notice) bool { return from.id/4 == 1 })
	w.await("the target to announce the commit", func() bool { return tx.parts[1].applied })
	b.audit()
}

// longOutage: a coordinator and a participant of half-applied commits lack a quorum beyond the retention.
func longOutage(w *world) {
	b, t := w.openBank(false)
	b.blockDecisions()
	t.commitHalf(t.between(0, 2, second))
	t.commitHalf(t.between(3, 1, second))
	w.hold(8, 9, 10)
	w.net.drop = nil
	t.offer(t.between(4, 3, second).parts[0])
	w.sleep(twophase.Retention + 2*lockBound)
	w.require(len(b.lockedIn(nil)) == 3, "setup: %d parts are locked", len(b.lockedIn(nil)))
	b.audit()
}

// heldLocks: a read waits for an acknowledged write, a write for a read lock, and a part for neither.
func heldLocks(w *world) {
	b, t := w.openBank(false)
	b.blockDecisions()
	t.commitHalf(t.between(0, 2, 5*second))
	t.transact(t.between(2, 4, 5*second), never, nil)
	w.await("a refusal", b.idle)
	t.read(b.accounts[2].home, accountKeys, nil)
	w.sleep(second / 4)
	b.drain()

	tx := b.draft()
	b.guard(tx, b.accounts[0])
	b.jot(tx, b.memos[1])
	t.offer(t.sign(tx, 5*second).parts[0])
	b.awaitLocks(tx.parts[0])
	t.touch(b.accounts[0], func() { t.put(b.memos[1], nil) })
	w.sleep(second / 2)
	t.offer(tx.parts[1])
	b.audit()
}

// tornSnapshot: a transfer commits between a snapshot's first reads of its two keyspaces.
func tornSnapshot(w *world) {
	b, t := w.openBank(false)
	reader := b.newTeller()
	key := reader.signer.Public()
	w.net.drop = func(from, to *node, f *wire.Frame) bool {
		return from == nil && to.id/4 == 2 && (message.Kind(f.Kind) == message.KindRead || bytes.Contains(f.Body, key[:]))
	}
	reader.snapshot(false, nil)
	w.await("the other revisions", func() bool { return reader.open == 1 })
	tx := t.between(0, 2, 5*second)
	t.transact(tx, never, nil)
	w.await("the transfer", func() bool { return tx.parts[1].applied })
	b.audit()
}

// lockedSplit: a shard switches only after its locks, and its pointer finishes what it has coordinated.
func lockedSplit(w *world) {
	b, t := w.openBank(true)
	b.blockDecisions()
	incoming, outgoing := t.between(2, 8, second), t.between(9, 4, second)
	t.commitHalf(incoming)
	t.commitHalf(outgoing)
	b.table.order(b.table.root(), 1)
	w.await("the copy", func() bool { return w.Coverage["split copying"] > 0 })
	w.sleep(second)
	t.transact(t.between(10, 5, second), never, nil)
	w.await("a refusal", b.idle)
	w.require(len(b.lockedIn(b.table.root())) == 1, "I9: a shard that waits to switch has accepted a part")
	b.block(func(_ *node, n twophase.Notice) bool { return n.ID == outgoing.id })
	w.await("the switch", func() bool { return w.Coverage["shards split"] > 0 })
	t.cancel(outgoing, nil)
	b.drain()
	w.require(w.Coverage["outcomes from a cancellation"] > 0, "I9: a pointer does not answer a cancellation")
	t.run(6, 0, t.pay)
	b.audit()
}

// abandonedSplit: a shard whose lock outlasts the wait for it stays whole, and accepts parts again.
func abandonedSplit(w *world) {
	b, t := w.openBank(true)
	b.blockDecisions()
	t.commitHalf(t.between(2, 8, second))
	b.table.order(b.table.root(), 1)
	w.within(40*second, "the split to be abandoned", func() bool { return w.Coverage["split recorded"] > 0 })
	w.require(w.Coverage["shards split"] == 0, "I20: a shard has split with a lock held")
	tx := t.between(9, 0, second)
	t.transact(tx, never, nil)
	b.awaitLocks(tx.parts...)
	b.audit()
}

// deletedPart: operators delete a keyspace under its locks, and a client's deletion waits for them.
func deletedPart(w *world) {
	b, t := w.openBank(false)
	begin := func(from, to int, coordinates bool) *transaction {
		tx := b.transfer(b.accounts[from], b.accounts[to])
		if b.log(tx); coordinates {
			slices.Reverse(tx.parts)
		}
		t.offer(t.sign(tx, 9*second).in(b.journal))
		b.awaitLocks(tx.in(b.journal))
		return tx
	}
	voided := []*transaction{begin(0, 2, false), begin(1, 4, true)}
	b.doomed = b.journal
	w.command(b.journal.deletion())
	w.await("the deletion", func() bool { return b.doomed == nil })
	for _, tx := range voided {
		t.offer(tx.parts...)
	}
	b.drain()

	tx := begin(0, 2, false)
	t.send(b.journal, kv.Drop{}, nil)
	w.awaitStep("operation waited")
	t.offer(tx.parts[:2]...)
	w.await("the commit", func() bool { return tx.in(b.journal).applied })
	b.doomed = b.journal
	w.await("the client's deletion", func() bool { return b.doomed == nil })
	b.audit()
}

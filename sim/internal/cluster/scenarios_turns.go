package cluster

import (
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// farTrip is how old a distant writer's read is when its write leaves.
const farTrip = 200

// rewrite reads an account, and writes it after a delay if it is unchanged. The ticket is 0 unless it has claimed a turn.
func (t *teller) rewrite(a account, delay millis, ticket uint64, then func(held bool)) {
	tx := t.draft()
	t.credit(tx, a, 0)
	var op kv.Op = tx.parts[0].op
	if ticket != 0 {
		op = kv.InTurn{Ticket: ticket, Op: op}
	}
	t.later(delay, func() {
		t.send(tx.parts[0].k, op, func(r kv.Result) {
			reply, ok := r.Reply.(kv.TxnReply)
			if ok {
				tx.reads = pairsOf(reply.Replies)
				t.history.end(tx.event)
			}
			then(reply.Succeeded)
		})
	})
}

// claim asks for an exclusive turn until it has one, or the keyspace refuses. then may be nil.
func (t *teller) claim(a account, ticket uint64, then func()) {
	t.send(t.locate(a), kv.InTurn{Ticket: ticket, Op: kv.Queue{Ticket: ticket, Writes: [][]byte{a.key}}}, func(r kv.Result) {
		if reply, ok := r.Reply.(kv.QueueReply); ok && !reply.Turn && then != nil {
			t.later(queuePause, func() { t.claim(a, ticket, then) })
			return
		}
		t.later(0, then)
	})
}

// rewriteFromAfar reports whether a distant writer succeeds within some attempts. With a ticket, it claims a turn after each loss.
func (t *teller) rewriteFromAfar(a account, ticket uint64, attempts int) (held bool) {
	for i := 0; i < attempts && !held; i++ {
		done, inTurn := false, min(uint64(i), 1)*ticket
		write := func() { t.rewrite(a, farTrip, inTurn, func(ok bool) { done, held = true, ok }) }
		if inTurn == 0 {
			write()
		} else {
			t.claim(a, ticket, write)
		}
		t.w.await("a distant write", func() bool { return done })
	}
	return held
}

// nearWriter rewrites an account again and again, and knows nothing of turns.
type nearWriter struct {
	*teller
	account account
	wins    int
	slowest millis // of its writes
	stopped bool
}

func (b *bank) startNearWriter(a account) *nearWriter {
	n := &nearWriter{teller: b.newTeller(), account: a}
	n.write()
	return n
}

func (n *nearWriter) write() {
	began := n.w.now
	n.rewrite(n.account, 20, 0, func(held bool) {
		n.slowest = max(n.slowest, n.w.now-began)
		if held {
			n.wins++
		}
		if !n.stopped {
			n.write()
		}
	})
}

// winsIn counts its writes during some time.
func (n *nearWriter) winsIn(period millis) int {
	before := n.wins
	n.w.sleep(period)
	return n.wins - before
}

// distantWriter: a distant writer loses every race against a near one unless it claims turns. The near one
// goes on beside claimants that are honest, that crash, and that claim all the time.
func distantWriter(w *world) {
	b, far := w.openBank(false)
	hot := b.accounts[0]
	near := b.startNearWriter(hot)
	const period = 2 * twophase.ExclusiveTime
	alone := near.winsIn(period)
	w.require(!far.rewriteFromAfar(hot, 0, 5), "setup: a distant writer has won without a turn")
	for range 5 {
		before := near.wins
		w.require(far.rewriteFromAfar(hot, far.ticket(), 4), "I9: a distant writer has lost in its turns")
		w.require(near.wins > before, "I9: a distant writer has had two turns in a row")
	}

	w.sleep(second)
	far.claim(hot, far.ticket(), nil)
	w.sleep(second / 4)
	w.require(near.winsIn(second) == 0, "setup: a crashed claimant has had no exclusive turn")
	w.require(near.winsIn(second) > 0, "I9: the turn of a crashed claimant has not ended")

	greedy := b.newTeller()
	greedy.run(2*period/100, 0, func(then func()) {
		greedy.claim(hot, 1, nil)
		greedy.later(100, then)
	})
	beside := near.winsIn(2 * period)
	w.require(beside >= alone*2/3, "I9: a writer has made %d writes in %d ms beside a greedy claimant, and %d in half that time alone", beside, 2*period, alone)
	w.require(near.slowest <= waitBound, "I9: an ordinary write has waited for %d ms", near.slowest)
	near.stopped = true
	b.audit()
}

// movedTurn: a keyspace moves and a shard splits during exclusive turns. Both kinds of writer go on afterwards.
func movedTurn(w *world) {
	b, far := w.openBank(true)
	plain, inTable := b.accounts[0], b.accounts[len(b.accounts)-1]
	for _, c := range []struct {
		hot    account
		change func()
	}{
		{plain, func() { w.move(plain.home, 0) }},
		{inTable, func() { b.table.order(b.table.root(), 1) }},
	} {
		near, ticket := b.startNearWriter(c.hot), far.ticket()
		far.run(20, 0, func(then func()) {
			far.claim(c.hot, ticket, nil)
			far.later(100, then)
		})
		c.change()
		w.settle()
		w.require(far.rewriteFromAfar(c.hot, ticket, 8), "I9: a distant writer starves after a move or split")
		w.require(near.winsIn(second) > 0, "I9: a turn outlasts its write after a move or split")
		near.stopped = true
		b.drain()
	}
	b.audit()
}

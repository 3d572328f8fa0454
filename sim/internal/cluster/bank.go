package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

const (
	// bankKeyspaces is how many a setup needs for a bank. With three groups they lie in the groups
	// 1, 2, 0, 1 and 2. The last is the journal.
	bankKeyspaces  = 5
	openingBalance = 100

	// lockBound is how long a lock may outlast both its deadline and the last fault [I22]. The
	// coordinator may need one repetition to have an idle group order a slot, and one for the answer.
	lockBound = 5 * second
)

var accountKeys = kv.Prefix([]byte("a"))

// account is a key of the bank.
type account struct {
	key  []byte
	home *keyspace // nil: the table
}

// bank is accounts whose total never changes, in several keyspaces and perhaps a table.
type bank struct {
	*commits
	accounts []account // two in each keyspace, and then those of the table
	memos    []account // one likewise; they hold no money, and are written without being read
	journal  *keyspace // it may be deleted, so the history ignores its keys
	table    *table    // may be nil
	nowhere  *keyspace // rogues name it, but send it nothing; may be nil
	tellers  []*teller

	notices  []delivery // a sample of those that were sent; at most maxOverheard
	calmFrom millis     // the last time at which there was a fault
	closed   bool
}

type delivery struct {
	from, to *node
	f        *wire.Frame
}

// newBank opens the accounts in a cluster that has bankKeyspaces. t may be nil.
func (w *world) newBank(t *table) *bank {
	w.truth.commits = &commits{w: w, history: history{w: w, values: map[string][]string{}}, answers: map[answer]bool{}}
	b := &bank{commits: w.truth.commits, journal: w.truth.spaces[bankKeyspaces-1], table: t}
	homes := slices.Clone(w.truth.spaces[:bankKeyspaces-1])
	if t != nil {
		homes = append(homes, nil, nil)
	}
	for i, home := range homes {
		b.accounts = append(b.accounts, account{fmt.Append(nil, "account", 2*i), home}, account{fmt.Append(nil, "account", 2*i+1), home})
		b.memos = append(b.memos, account{fmt.Append(nil, "aside", i), home})
	}
	founder, tx := b.newTeller(), b.draft()
	for i, a := range slices.Concat(b.accounts, b.memos) {
		p, x := b.partOf(tx, b.locate(a)), entry{writer: tx.number, then: true}
		if i < len(b.accounts) {
			x.balance = openingBalance
		}
		p.op.Then = append(p.op.Then, kv.Put{Key: a.key, Value: x.encode()})
	}
	b.log(tx)
	for _, p := range tx.parts {
		founder.send(p.k, p.op, nil)
	}
	unopened := func(a account) bool { return len(b.history.values[string(a.key)]) == 0 } // tentative replies precede execution
	w.await("the opening balances", func() bool { return b.idle() && !slices.ContainsFunc(b.accounts, unopened) })
	b.watchLocks()
	return b
}

// locate returns the keyspace of an account, as far as clients know.
func (b *bank) locate(a account) *keyspace {
	if a.home == nil {
		return b.table.shardOf(a.key)
	}
	return a.home
}

// spaces returns the keyspaces of all accounts, as far as clients know.
func (b *bank) spaces() (all []*keyspace) {
	for _, a := range b.accounts {
		if k := b.locate(a); !slices.Contains(all, k) {
			all = append(all, k)
		}
	}
	return all
}

// apartFrom returns the accounts outside the keyspace of one.
func (b *bank) apartFrom(a account) []account {
	return slices.DeleteFunc(slices.Clone(b.accounts), func(x account) bool { return b.locate(x) == b.locate(a) })
}

func (b *bank) idle() bool {
	return !slices.ContainsFunc(b.tellers, func(t *teller) bool { return t.open > 0 })
}

func (b *bank) draft() *transaction {
	return &transaction{event: b.history.begin("transaction"), possible: aborted | committed}
}

func (b *bank) partOf(tx *transaction, k *keyspace) *part {
	if tx.in(k) == nil {
		tx.parts = append(tx.parts, &part{tx: tx, k: k})
	}
	return tx.in(k)
}

// guard makes a transaction depend on an account's present value, and read it in both branches.
func (b *bank) guard(tx *transaction, a account) {
	p, read := b.partOf(tx, b.locate(a)), kv.Range{Interval: kv.Key(a.key)}
	p.op.Compares = append(p.op.Compares, kv.ValueIs(a.key, b.history.present(a.key)))
	p.op.Then, p.op.Else = slices.Insert(p.op.Then, 0, kv.Op(read)), slices.Insert(p.op.Else, 0, kv.Op(read))
}

// credit adds an amount to an account in Then.
func (b *bank) credit(tx *transaction, a account, amount int64) {
	b.guard(tx, a)
	p, x := b.partOf(tx, b.locate(a)), entry{b.history.decode(b.history.present(a.key)).balance + amount, tx.number, true}
	p.op.Then = append(p.op.Then, kv.Put{Key: a.key, Value: x.encode()})
}

// jot writes a memo in both branches.
func (b *bank) jot(tx *transaction, memo account) {
	p := b.partOf(tx, b.locate(memo))
	p.op.Then = append(p.op.Then, kv.Put{Key: memo.key, Value: entry{writer: tx.number, then: true}.encode()})
	p.op.Else = append(p.op.Else, kv.Put{Key: memo.key, Value: entry{writer: tx.number}.encode()})
}

// log adds an entry to the journal in Then, and deletes an earlier one.
func (b *bank) log(tx *transaction) {
	p := b.partOf(tx, b.journal)
	p.op.Then = []kv.Op{kv.Put{Key: fmt.Append(nil, "log", tx.number), Value: entry{writer: tx.number, then: true}.encode()},
		kv.DeleteRange{Interval: kv.Key(fmt.Append(nil, "log", tx.number-3))}}
}

// transfer drafts one whose coordinator is the keyspace of from.
func (b *bank) transfer(from, to account) *transaction {
	tx, amount := b.draft(), b.w.between(1, 9)
	b.credit(tx, from, -amount)
	b.credit(tx, to, amount)
	return tx
}

// randomTransfer drafts one of one to four parts. Some have a compare that cannot hold.
func (b *bank) randomTransfer() *transaction {
	w, order := b.w, b.w.random.Perm(len(b.accounts))
	tx := b.transfer(b.accounts[order[0]], b.accounts[order[1]])
	if w.oneIn(5) {
		pick(w, tx.parts...).op.Compares[0].Value = []byte("outdated")
	}
	if w.oneIn(2) {
		b.guard(tx, b.accounts[order[2]])
	}
	if w.oneIn(2) {
		b.jot(tx, pick(w, b.memos...))
	} else if w.oneIn(2) {
		b.log(tx)
	}
	b.shuffle(tx)
	return tx
}

// shuffle gives a draft a random coordinator.
func (b *bank) shuffle(tx *transaction) {
	b.w.random.Shuffle(len(tx.parts), func(i, j int) { tx.parts[i], tx.parts[j] = tx.parts[j], tx.parts[i] })
}

// disturbed reports whether a group may lack a quorum or timely links.
func (w *world) disturbed() bool {
	return w.faults.active || w.net.drop != nil || w.faults.isolated != nil || w.faults.cut.from != nil ||
		slices.ContainsFunc(w.nodes, func(n *node) bool { return !n.gone && n.absent == "" && (n.core == nil || n.full) })
}

// watchLocks checks I22 ten times a second.
func (b *bank) watchLocks() {
	w := b.w
	if w.disturbed() {
		b.calmFrom = w.now
	}
	for _, p := range b.lockedIn(nil) {
		deadline := p.tx.id.Deadline - startWall
		late := w.now - max(deadline, b.calmFrom)
		w.require(late <= lockBound, "I22: %v holds locks in %s %d ms after its deadline and the last fault", p.tx, p.k.name, late)
		if b.calmFrom < deadline && late > 0 && late <= second/10 {
			w.Coverage["locks that outlast their deadline without faults"]++
		}
	}
	if !b.closed {
		w.after(second/10, b.watchLocks)
	}
}

// meddle is a filter of the network that loses, delays and replays notices, each at a rate.
func (b *bank) meddle(rate int) func(from, to *node, f *wire.Frame) bool {
	return func(from, to *node, f *wire.Frame) bool {
		w, d := b.w, delivery{from, to, f}
		if from == nil || !carries(f, &control.Notices{}) {
			return false
		}
		if len(b.notices) < maxOverheard {
			b.notices = append(b.notices, d)
		} else if w.oneIn(8) {
			b.notices[w.random.IntN(maxOverheard)] = d
		}
		switch w.random.IntN(rate) {
		case 0:
			w.Coverage["notices lost"]++
		case 1:
			w.Coverage["notices delayed"]++
			w.after(w.between(1, 3*second), d.repeat)
		case 2:
			w.after(1, pick(w, b.notices...).repeat)
			w.Coverage["notices replayed"]++
			return false
		default:
			return false
		}
		return true
	}
}

func (d delivery) repeat() { d.to.receive(d.from.key, d.f) }

// block loses every message that has one of some notices.
func (b *bank) block(lose func(from *node, n twophase.Notice) bool) {
	b.w.net.drop = func(from, _ *node, f *wire.Frame) bool {
		if !carries(f, &control.Notices{}) {
			return false
		}
		p, err := control.Decode(f.Cluster, f)
		return err == nil && slices.ContainsFunc(p.Body.(*control.Notices).List, func(n twophase.Notice) bool { return lose(from, n) })
	}
}

// blockDecisions keeps participants in other groups from hearing of the outcome.
func (b *bank) blockDecisions() {
	b.block(func(_ *node, n twophase.Notice) bool { return !n.Kind.ToCoordinator() })
}

// drain ends all faults, and waits until the clients have finished and no transaction is open.
func (b *bank) drain() {
	w := b.w
	w.faults.active, w.net.drop = false, nil
	w.release()
	w.await("the bank's clients", b.idle)
	w.require(w.runUntil(livenessLimit, func() bool { return !b.open() }), "I22: a record stays open")
}

// audit ends a scenario with a bank. It checks the history, the total, and that nothing is left
// after the retention, whatever is then replayed.
func (b *bank) audit() {
	w, auditor := b.w, b.tellers[0]
	b.drain()
	w.settle()
	w.require(b.ledgerRows(rowRecord, rowPart, rowWriteLock, rowReadLock) == 0, "I22: a lock or a record belongs to no open transaction")
	for attempts, taken := 0, w.Coverage["snapshots"]; w.Coverage["snapshots"] == taken; attempts++ {
		w.require(attempts < 10, "I9: an idle bank yields no snapshot")
		auditor.snapshot(false, nil)
		w.await("a snapshot", b.idle)
	}
	b.awaitExpiry()
	for _, d := range b.notices {
		d.repeat()
	}
	pick(w, b.tellers...).replay()
	b.drain()
	w.require(b.ledgerRows() == 0, "I22: a replay has left rows in a ledger")
	b.conclude()
	var keys []string
	for _, a := range slices.Concat(b.accounts, b.memos) {
		keys = append(keys, string(a.key))
	}
	b.history.checkSerializable(keys)
	b.history.checkScans()
	b.auditPast()
	b.close()
}

// close disconnects the tellers.
func (b *bank) close() {
	for _, t := range b.tellers {
		for _, c := range t.sessions {
			c.close()
		}
	}
	b.closed = true
}

// awaitExpiry waits until all deadlines have passed and the ledgers are empty. A run that aims at
// that step has faults meanwhile.
func (b *bank) awaitExpiry() {
	w, last := b.w, b.w.now
	for _, tx := range b.all {
		last = max(last, tx.id.Deadline-startWall)
	}
	for w.faults.active = w.faults.aim == "outcome expired"; w.now < last+second || b.ledgerRows() > 0; w.sleep(2 * second) {
		w.require(w.now < last+twophase.Retention+2*lockBound, "I22: a ledger keeps rows after the retention")
	}
	w.faults.active = false
}

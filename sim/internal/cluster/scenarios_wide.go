package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// openWideBank is openBank with a table, and with further keyspaces in all three groups.
func (w *world) openWideBank(width int) (*bank, *teller) {
	s := apart()
	s.keyspaces, s.settings = bankKeyspaces+width, append(s.settings, "table-history", "2s", "move-page-bytes", "8KiB")
	w.found(s)
	b := w.newBank(w.newTable(1, 1, nil))
	return b, b.tellers[0]
}

// wide drafts a transfer between two accounts, by their numbers, that spans so many keyspaces.
func (b *bank) wide(from, to, width int) *transaction {
	tx := b.transfer(b.accounts[from], b.accounts[to])
	for _, k := range b.w.truth.spaces[bankKeyspaces:][:width-len(tx.parts)] {
		b.partOf(tx, k).op.Then = []kv.Op{kv.Put{Key: []byte("log"), Value: entry{writer: tx.number, then: true}.encode()}}
	}
	return tx
}

// widest: a transaction of the most keyspaces commits soon, and the last of its parts still decides it.
func widest(w *world) {
	const last = twophase.MaxParts - 1
	b, t := w.openWideBank(twophase.MaxParts)
	tx := t.sign(b.wide(0, 2, twophase.MaxParts), 7*second)
	t.transact(tx, never, nil)
	w.within(2*second, "the widest transaction", func() bool { return !slices.ContainsFunc(tx.parts, func(p *part) bool { return !p.applied }) })

	tx = b.wide(0, 4, twophase.MaxParts)
	tx.parts[last].op.Compares = []kv.Compare{kv.ValueIs([]byte("log"), []byte("outdated"))}
	tx.parts[last].delay = second
	t.transact(t.sign(tx, 7*second), never, nil)
	b.drain()

	t.offer(t.sign(b.wide(2, 4, twophase.MaxParts), 2*second).parts[:last]...)
	b.audit()
	w.require(w.Coverage["commits of Then"] == 1 && w.Coverage["commits of Else"] == 1 && w.Coverage["aborts"] == 1, "I9: the outcomes are not one of each")
	w.requireNoViewChange()
}

// wideChanges: while notices are lost and forged, a coordinator moves when it has some of its votes,
// and a shard splits under the locks of another wide transaction.
func wideChanges(w *world) {
	const width = 2*twophase.NarrowParts + 4 // beyond one word of a set of peers
	b, t := w.openWideBank(width)
	w.nodes[11].liar = &liar{n: w.nodes[11]}
	tx := t.sign(b.wide(0, 2, width), 9*second)
	late := tx.parts[width-1]
	t.offer(tx.parts[:width-1]...)
	b.awaitLocks(tx.parts[:width-1]...)
	b.forge(twophase.Notice{Link: tx.parts[0].link(late), Kind: twophase.VoteThen})
	w.move(tx.parts[0].k, 2)
	w.await("the move", func() bool { return w.Coverage["moves with locks"] > 0 })
	w.net.drop = b.meddle(5)
	t.offer(late)
	b.drain()
	w.require(late.applied, "I9: a wide transaction has not survived the move of its coordinator")

	b.blockDecisions()
	t.commitHalf(t.sign(b.wide(8, 4, width), 5*second))
	t.commitHalf(t.sign(b.transfer(b.accounts[2], b.accounts[9]), 5*second))
	b.table.order(b.table.root(), 1)
	w.await("the copy", func() bool { return w.Coverage["split copying"] > 0 })
	w.net.drop = b.meddle(5)
	w.await("the switch", func() bool { return w.Coverage["shards split"] > 0 })
	b.audit()
}

package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/kv"
)

// A lease expires while a part has locked its key, and the keyspace then moves [I20].
func TestExpiryWaitsForAPartThroughAMove(t *testing.T) {
	runScript(t, func(w *world) {
		b, teller := w.openBank(false)
		k, key := b.accounts[2].home, kv.Key([]byte("session"))
		for _, op := range []kv.Op{kv.Grant{ID: 1, TTL: kv.MinTTL}, kv.Put{Key: key.Key, Lease: 1}} {
			teller.send(k, op, nil)
			w.await("the leased key", b.idle)
		}
		tx := b.transfer(b.accounts[0], b.accounts[2])
		p := tx.in(k)
		p.op.Compares = append(p.op.Compares, kv.Compare{Interval: key, Target: kv.TargetLease, Relation: kv.Equal, Number: 1})
		b.blockDecisions()
		teller.transact(teller.sign(tx, second), never, nil)
		b.awaitLocks(p)
		w.sleep(5 * second)
		w.move(k, 0)
		w.await("the move", func() bool { return k.owner != nil && k.owner.id == 0 })
		w.sleep(10 * second)
		w.require(p.locked && len(k.pairs(key)) == 1, "I20: a locked key has expired")
		b.drain()
		w.within(2*second, "the lease to expire", func() bool { return len(k.pairs(key)) == 0 })
		b.audit()
	})
}

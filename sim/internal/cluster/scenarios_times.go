package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

var timeCoverage = []string{"reads at a time", "times of the present", "times before the upgrade", "compacted times", "times that stood still",
	"shards split", "keyspaces moved", "partitions"}

// readsAtTimes reads a table at random seconds, while it changes, splits and moves under random faults.
func readsAtTimes(w *world) {
	s := withTable(overlapping(), "table-history", pick(w, "4s", "30s"))
	if s.nodes = 5; w.seed%3 == 0 {
		s.version = protocol.V7
	}
	w.found(s)
	d := &datebook{w: w}
	w.truth.dates = d
	t := w.newTable(1, 1, nil)
	t.fill(4, 100)
	if s.version != 0 {
		t.upgradeWhileIdle(d)
	}
	w.startFaults(splitSteps)
	t.run(1<<30, 400, t.changeKey)
	t.run(1<<30, 200, func(then func(kv.Result)) { t.readAt(d, d.wall()/second-w.between(0, 8), then) })
	for _, step := range w.random.Perm(4) {
		w.sleep(w.between(second, 3*second))
		switch leaf := pick(w, t.leaves()...); {
		case step == 0:
			t.order(leaf, pick[uint8](w, 1, 2))
		case step == 1:
			w.move(leaf, 1-w.truth.dir.Owner(leaf.name).ID)
		case step == 2 && w.oneIn(2):
			w.jumpClocks()
			w.sleep(2 * second)
		case step == 3 && w.oneIn(2):
			t.send(leaf, func(c *client, _ int64) kv.Op { return kv.Compact{Revision: int64(c.space.revision()) / 2} }, func(kv.Result) {})
		}
		w.settle()
	}
	w.sleep(2 * second)
	t.audit()
	// A jump of the clocks extends leases by a minute. Only after that do the two periods of history begin for which finish waits.
	w.await("leased keys to expire", func() bool { return !slices.ContainsFunc(t.leaves(), (*keyspace).hasLeasedKeys) })
}

func (k *keyspace) hasLeasedKeys() bool {
	return slices.ContainsFunc(k.pairs(everyKey), func(pair kv.KV) bool { return pair.Lease != 0 })
}

// upgradeWhileIdle requires that the times after an upgrade work in a shard that has not changed since, also after a move.
func (t *table) upgradeWhileIdle(d *datebook) {
	w := t.w
	w.sleep(2 * second)
	w.startUpgrade()
	w.awaitUpgrade()
	t.root().rows.version = protocol.Newest // the reference learns it only from an execution
	d.upgraded = max(w.truth.ledger(0).time, w.truth.ledger(1).time)
	w.sleep(3 * second)
	w.move(t.root(), 0)
	w.settle()
	for at := startWall / second; at <= d.upgraded/second+2; at++ {
		t.readAt(d, at, func(kv.Result) {})
	}
	w.await("the reads", t.idle)
	w.require(w.Coverage["times before the upgrade"] > 0, "timestamps: no time before the upgrade is refused")
	t.fill(1, 100)
}

func (t *table) datedKey() []byte { return fmt.Append(nil, "key", t.w.random.IntN(4)) }

// changeKey puts a key, with or without a lease, or deletes it.
func (t *table) changeKey(then func(kv.Result)) {
	key, id := t.datedKey(), int64(0)
	switch t.w.random.IntN(4) {
	case 0:
		t.route(key, func(_ *client, unique int64) kv.Op {
			id = unique
			return kv.TableLease{Op: kv.Grant{ID: id, TTL: kv.MinTTL}, Route: t.header.Locate(key).Bits}
		}, func(kv.Result) { t.put(key, 0, id, then) })
	case 1:
		t.route(key, func(_ *client, unique int64) kv.Op {
			return kv.DeleteRange{Interval: kv.Interval{Key: key, End: fmt.Append(key, unique)}}
		}, then)
	default:
		t.put(key, 0, 0, then)
	}
}

// readAt resolves a second in the shard of a random key, and reads that key at the revision.
func (t *table) readAt(d *datebook, at int64, then func(kv.Result)) {
	key := t.datedKey()
	changed := slices.ContainsFunc(d.of(key), func(s datedState) bool { return s.call/second >= at })
	t.route(key, func(_ *client, unique int64) kv.Op { return kv.GetHistory{At: at, Revisions: []int64{unique}} }, func(r kv.Result) {
		switch history, ok := r.Reply.(kv.HistoryReply); {
		case !ok: // the group has refused the request
		case history.Next != at:
			d.checkRefusal(key, at, history.Compacted)
		case history.Revision == 0:
			t.w.require(!changed, "timestamps: second %d resolves to the present, although %s has changed since", at, key)
			t.w.Coverage["times of the present"]++
		default:
			t.route(key, func(_ *client, unique int64) kv.Op {
				return kv.Range{Interval: kv.Key(key), Revision: history.Revision, Limit: unique}
			}, func(r kv.Result) {
				if page, ok := r.Reply.(kv.RangeReply); ok { // else it is compacted by now
					d.checkRead(key, at, page.KVs)
				}
				then(r)
			})
			return
		}
		then(r)
	})
}

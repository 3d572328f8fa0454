package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// txnTime is what is known of the time of a transaction across keyspaces [I23].
type txnTime struct {
	undated  bool  // a part was prepared before the upgrade
	earliest int64 // the latest Call.Time at which a part was prepared, in seconds
	applied  bool
	second   int64 // with which the first part was applied
}

func (t *txnTime) vote(call machine.Call) {
	t.undated = t.undated || !protocol.Has(call.Protocol, protocol.KeyspaceTimes)
	t.earliest = max(t.earliest, call.Time/second)
}

// checkDecision requires that all parts get one time, which is not before any vote.
func (c *commits) checkDecision(tx *transaction, k *keyspace, got int64) {
	w, t := c.w, &tx.time
	w.require(!t.applied || got == t.second, "I23: %s dates %v with %d, and another keyspace with %d", k.name, tx, got, t.second)
	t.applied, t.second = true, got
	if got == 0 {
		w.require(t.undated || c.undated, "I23: %v has no time in %s", tx, k.name)
		return
	}
	w.require(!t.undated && got >= t.earliest, "I23: %v is dated %d, but has a vote of second %d", tx, got, t.earliest)
	w.require(got <= c.latestVote, "I23: %v is dated %d, which no keyspace had reached", tx, got)
	if got < k.rows.clocks.call/second {
		w.Coverage["parts applied after their second"]++
	}
}

// latestDecision returns a second that no keyspace's time exceeds, unless its agreed time does. c may be nil.
func (c *commits) latestDecision() int64 {
	if c == nil {
		return 0
	}
	return c.latestVote
}

// auditPast requires that the accounts have their total at every second of the run that all keyspaces can read.
func (b *bank) auditPast() {
	for at := startWall / second; at <= b.latestVote+1 && !b.undated; at++ {
		total, found := int64(0), 0
		for _, k := range b.w.truth.spaces {
			for _, pair := range k.pairsAt(accountKeys, at) {
				if slices.ContainsFunc(b.accounts, func(a account) bool { return string(a.key) == string(pair.Key) }) {
					total, found = total+b.history.decode(pair.Value).balance, found+1
				}
			}
		}
		if found == len(b.accounts) { // else some were not opened yet, or their history is compacted
			b.w.require(total == int64(found)*openingBalance, "I23: at second %d, the accounts have %d in all", at, total)
			b.w.Coverage["totals at a past time"]++
		}
	}
}

// pairsAt reads the reference at a second, and returns nothing if it refuses that.
func (k *keyspace) pairsAt(keys kv.Interval, at int64) []kv.KV {
	history, ok := k.read(kv.GetHistory{At: at}).(kv.HistoryReply)
	if !ok || history.Next != at {
		return nil
	}
	op := kv.Range{Interval: keys}
	if history.Revision != 0 {
		op.Revision, op.Before = history.Revision, at
	}
	reply, _ := k.read(op).(kv.RangeReply)
	return reply.KVs
}

// writerBytes is the length of what precedes the writes of a part that has no user, from protocol 9 on.
const writerBytes = 41

// splitWriter takes the argument of CommitPart apart. No operation's code has the highest bit.
func splitWriter(op []byte) (writer, writes []byte) {
	if len(op) > 0 && op[0] >= 0x80 {
		return op[:writerBytes:writerBytes], op[writerBytes:]
	}
	return nil, op
}

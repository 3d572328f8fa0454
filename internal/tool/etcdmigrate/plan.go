package etcdmigrate

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// Limits of package kv. TestLimitsMatchTheStore checks them against it.
const (
	maxRevision   = 1 << 62
	eventOverhead = 48 // bytes of an encoded event besides key and value, at most
)

func replaySize(events ...kv.Event) (size int) {
	for _, e := range events {
		size += eventOverhead + len(e.KV.Key) + len(e.KV.Value)
	}
	return size
}

// maxReplayBytes bounds the events of a kv.Replay; the rest is for the header and a user's name.
func maxReplayBytes(l kv.Limits) int { return l.ReplayBytes() - 512 }

// fitsReplay reports whether one kv.Replay can write a revision. It writes all in one step,
// so even an earlier protocol version gets no more events than fit into kv.MaxOp.
func fitsReplay(l kv.Limits, events []kv.Event) bool {
	return replaySize(events...) <= maxReplayBytes(l) && len(events) <= min(l.ReplayEvents(), kv.MaxOp/eventOverhead)
}

func checkSizes(l kv.Limits, events []kv.Event) error {
	const next = "delete or shrink it in the source, then import with --skip-history"
	for _, e := range events {
		switch p := e.KV; {
		case len(p.Key) > kv.MaxKey:
			return advice.Refuse(next, "the key starting with %.100q at revision %d is %d bytes long, and the limit is %d", p.Key, p.Mod, len(p.Key), kv.MaxKey)
		case replaySize(e) > maxReplayBytes(l):
			return advice.Refuse(next, "the value of key %.256q at revision %d is %d bytes long, and the limit is %d", p.Key, p.Mod, len(p.Value), maxReplayBytes(l)-eventOverhead-len(p.Key))
		}
	}
	return nil
}

// planner decides how each source revision is written. It does no I/O, so the check before
// an import and the import itself take the same decisions.
type planner struct {
	limits  kv.Limits
	leaseOf map[string]int64 // of every existing key; 0 for none
	keysOf  map[int64]int    // the number of keys of each lease that has any
}

func newPlanner(l kv.Limits) *planner {
	return &planner{limits: l, leaseOf: map[string]int64{}, keysOf: map[int64]int{}}
}

// step is the plan for one revision.
type step struct {
	events []kv.Event
	op     kv.Op          // has the effect of events; nil if they fit into a kv.Replay
	ended  int64          // the lease whose keys op deletes; they must be attached to it
	leases map[int64]bool // that events need
}

// next plans the next revision. It clears the lease of events whose lease is not in ttls.
func (p *planner) next(events []kv.Event, ttls map[int64]int64) (step, error) {
	if err := checkSizes(p.limits, events); err != nil {
		return step{}, err
	}
	s := step{events: slices.Clone(events), leases: map[int64]bool{}}
	for i := range s.events {
		e := &s.events[i].KV
		if ttls[e.Lease] <= 0 {
			e.Lease = 0
			continue
		}
		s.leases[e.Lease] = true
	}
	if !fitsReplay(p.limits, events) {
		revoke, revokes := p.asRevoke(events)
		if revokes {
			s.ended = revoke.ID
		}
		if txn, ok := p.asTxn(s.events); ok {
			s.op = txn
		} else if revokes {
			s.op = revoke
		} else {
			return step{}, p.tooLarge(events)
		}
	}
	for _, e := range events {
		p.apply(e)
	}
	return s, nil
}

func (p *planner) tooLarge(events []kv.Event) error {
	first := events[0].KV
	next := fmt.Sprintf("import with --skip-history, or run `etcdctl compaction --physical %d` on the source first", first.Mod)
	puts := slices.DeleteFunc(slices.Clone(events), func(e kv.Event) bool { return e.Deleted })
	if !fitsReplay(p.limits, puts) {
		next = "write these keys again in smaller transactions in the source, then import with --skip-history"
	}
	return advice.Refuse(fmt.Sprintf("raise max-txn-ops to %d and max-request-bytes to the source's value, or %s", min(len(events), kv.TxnOpsCeiling), next),
		"revision %d changes %d keys, starting with %.256q, and does not fit a transaction of %d operations and %d bytes", first.Mod, len(events), first.Key, p.limits.TxnOps, p.limits.OpBytes)
}

func (p *planner) apply(e kv.Event) {
	key := string(e.KV.Key)
	if old := p.leaseOf[key]; old != 0 {
		if p.keysOf[old]--; p.keysOf[old] == 0 {
			delete(p.keysOf, old)
		}
	}
	if e.Deleted {
		delete(p.leaseOf, key)
		return
	}
	p.leaseOf[key] = e.KV.Lease
	if e.KV.Lease != 0 {
		p.keysOf[e.KV.Lease]++
	}
}

// asTxn expresses a revision as a transaction, with one range delete for each run of
// deleted keys that have no other key between them.
func (p *planner) asTxn(events []kv.Event) (txn kv.Txn, ok bool) {
	keys := slices.Collect(maps.Keys(p.leaseOf))
	for _, e := range events {
		if !e.Deleted {
			keys = append(keys, string(e.KV.Key))
		}
	}
	slices.Sort(keys)
	extends := -1 // extends is the index of the key that would continue the current run
	var run kv.DeleteRange
	for _, e := range events {
		if !e.Deleted {
			if _, exists := p.leaseOf[string(e.KV.Key)]; !exists && e.KV.Version > 1 {
				return txn, false // its earlier versions are compacted, and a put would restart the count
			}
			txn.Then, extends = append(txn.Then, kv.Put{Key: e.KV.Key, Value: e.KV.Value, Lease: e.KV.Lease}), -1
			continue
		}
		at, exists := slices.BinarySearch(keys, string(e.KV.Key))
		if !exists {
			return txn, false
		}
		if at != extends {
			run.Key, txn.Then = e.KV.Key, append(txn.Then, nil)
		}
		run.End, extends = append(slices.Clip(e.KV.Key), 0), at+1
		txn.Then[len(txn.Then)-1] = run
	}
	if len(txn.Then) > p.limits.TxnOps {
		return txn, false
	}
	_, err := p.limits.DecodeOp(txn.Encode())
	return txn, err == nil
}

// asRevoke expresses a revision that deletes exactly the keys of one lease.
func (p *planner) asRevoke(events []kv.Event) (revoke kv.Revoke, ok bool) {
	id := p.leaseOf[string(events[0].KV.Key)]
	for _, e := range events {
		if !e.Deleted || p.leaseOf[string(e.KV.Key)] != id {
			return revoke, false
		}
	}
	return kv.Revoke{ID: id}, len(events) == p.keysOf[id]
}

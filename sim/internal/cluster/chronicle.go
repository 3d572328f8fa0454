package cluster

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

var everyKey = kv.Interval{Key: []byte{0}, End: []byte{0}}

// chronicle is every change of a keyspace's reference copy, with its previous value. It is never
// compacted, and uses none of the code that feeds subscriptions.
type chronicle struct {
	k         *keyspace
	revisions []revision       // ascending; bounded by the run
	pairs     map[string]kv.KV // as of the last
	last      int64            // the reference's revision
	settled   int64            // that revision at the end of the last slot
	breaks    []int64          // for each restore, deletion or split, the revision after the last of the old data
	guarded   bool             // the keyspace has access rules
}

// revision is the events of one.
type revision struct {
	number   int64
	events   []kv.Event
	deferred bool // it is a large delete, whose events have no order until later slots write them
}

// newChronicle begins with the history of a keyspace that has not been compacted.
func newChronicle(k *keyspace) *chronicle {
	c := &chronicle{k: k, pairs: map[string]kv.KV{}, last: 1}
	c.record()
	c.settled = c.last
	return c
}

// read reads the reference with all rights.
func (c *chronicle) read(op kv.Op) kv.Reply {
	r := c.try(op)
	c.k.w.require(r.Code == kv.CodeOK, "error: the reference of %s answers %v", c.k.name, r.Code)
	return r.Reply
}

func (c *chronicle) try(op kv.Op) kv.Result {
	if c.guarded {
		op = kv.As{User: kv.Root, Op: op}
	}
	result, _, _ := kv.Machine{}.Read(c.k.rows, machine.Call{Keyspace: c.k.name, Op: op.Encode(), Protocol: c.k.rows.version, Delegate: true})
	r, err := kv.DecodeResult(result)
	c.k.w.check(err)
	return r
}

// isCompacted reports whether the reference can no longer be read at a revision.
func (c *chronicle) isCompacted(number int64) bool {
	return c.try(kv.Range{Interval: kv.Key(probePrefix), Revision: number}).Code != kv.CodeOK
}

// record adds the revisions that the reference has made since the last call, and returns them.
func (c *chronicle) record() []revision {
	known := len(c.revisions)
	for present := int64(c.k.revision()); c.last < present; {
		c.last++
		r := c.readRevision(c.last)
		for i, e := range r.events {
			key := string(e.KV.Key)
			if previous, existed := c.pairs[key]; existed {
				r.events[i].Prev = &previous
			}
			if c.pairs[key] = e.KV; e.Deleted {
				delete(c.pairs, key)
			}
		}
		c.revisions = append(c.revisions, r)
	}
	return c.revisions[known:]
}

func (c *chronicle) readRevision(number int64) revision {
	r := revision{number: number}
	for at := (kv.Position{Revision: number}); at.Revision == number; {
		page := c.read(kv.Changes{From: at, To: number}).(kv.ChangesReply)
		if page.Next == at {
			return revision{number, c.deletedBy(number), true}
		}
		r.events, at = append(r.events, page.Events...), page.Next
	}
	return r
}

// deletedBy returns an event for each key that the next revision lacks.
func (c *chronicle) deletedBy(number int64) (events []kv.Event) {
	left := c.pairsAt(number)
	for _, key := range slices.Sorted(maps.Keys(c.pairs)) {
		if _, exists := left[key]; !exists {
			events = append(events, kv.Event{Deleted: true, KV: kv.KV{Key: []byte(key), Mod: number}})
		}
	}
	return events
}

func (c *chronicle) pairsAt(number int64) map[string]kv.KV {
	pairs := map[string]kv.KV{}
	for _, pair := range c.read(kv.Range{Interval: everyKey, Revision: number}).(kv.RangeReply).KVs {
		pairs[string(pair.Key)] = pair
	}
	return pairs
}

// restart follows a reference whose rows were replaced. A watch that has seen the old ones cannot go on.
func (c *chronicle) restart() {
	c.breaks, c.last = append(c.breaks, c.last+1), int64(c.k.revision())
	if h, _ := c.k.header(); !h.IsPointer() {
		c.pairs = c.pairsAt(c.last)
	}
}

// breaksIn reports whether the rows were replaced after one revision, and by another.
func (c *chronicle) breaksIn(after, upTo int64) bool {
	return slices.ContainsFunc(c.breaks, func(at int64) bool { return after < at && at <= upTo })
}

// inherit returns the chronicle of a shard that a split of this one has just made.
func (c *chronicle) inherit(k *keyspace) *chronicle {
	h, _ := k.header()
	child := &chronicle{k: k, last: int64(k.revision()), settled: int64(k.revision())}
	if !h.IsPointer() {
		child.revisions, child.pairs = c.between(0, child.last, h.Holds), child.pairsAt(child.last)
	}
	return child
}

// between returns the events of some keys after one revision and up to another.
func (c *chronicle) between(after, upTo int64, selects func(key []byte) bool) (list []revision) {
	for _, r := range c.revisions {
		if after < r.number && r.number <= upTo {
			r.events = slices.DeleteFunc(slices.Clone(r.events), func(e kv.Event) bool { return !selects(e.KV.Key) })
			if len(r.events) > 0 {
				list = append(list, r)
			}
		}
	}
	return list
}

func samePair(a, b *kv.KV) bool {
	if a == nil || b == nil {
		return a == b
	}
	return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) && a.Create == b.Create && a.Mod == b.Mod && a.Version == b.Version && a.Lease == b.Lease
}

func describeEvent(e kv.Event) string {
	text := fmt.Sprintf("the put of %s in revision %d", e.KV.Key, e.KV.Mod)
	if e.Deleted {
		text = fmt.Sprintf("the deletion of %s in revision %d", e.KV.Key, e.KV.Mod)
	}
	if e.Prev != nil {
		text += fmt.Sprintf(" with the value of revision %d", e.Prev.Mod)
	}
	return text
}

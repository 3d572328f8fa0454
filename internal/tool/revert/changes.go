package revert

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/disksort"
	"github.com/tagma-db/tagma/kv"
)

// changedKeys folds a shard's events into one entry for each key.
//
// A keyspace can have more changed keys than fit into memory. So the keys are sorted in a temporary file,
// in which the old values wait too.
type changedKeys struct {
	bounds
	keys  disksort.Map[change]
	limit int   // of the memory of keys, in bytes
	base  int64 // the last revision so far that bounds.from has
}

const keyMemory = 16 << 20 // the usual changedKeys.limit

// change sums up consecutive events of a key. Its fields are exported for encoding/binary.
type change struct {
	Old, Present state
	Last         int64           // the revision of the last event
	InSpan       bool            // the first event is before Span.Until
	Later        bool            // the last event is not
	MultiKey     bool            // some event is from a transaction with several keys
	Value        disksort.Extent // the old one
	HasOld       bool            // otherwise Old and Value are not set
}

// state identifies what a key holds. It is zero for a missing key.
type state struct {
	Exists bool
	Lease  int64
	Digest [sha256.Size]byte // of the value
}

func stateOf(pair *kv.KV) state {
	if pair == nil {
		return state{}
	}
	return state{true, pair.Lease, sha256.Sum256(pair.Value)}
}

func newChangedKeys(b bounds, scratchDir string) *changedKeys {
	c := &changedKeys{bounds: b, limit: keyMemory, base: b.from.Revision}
	c.keys.Dir = scratchDir
	return c
}

// add takes the events in their order.
func (c *changedKeys) add(e *kv.Event) error {
	if c.from.Has(e) { // a transaction across shards that was applied late
		c.base = e.KV.Mod
		return nil
	}
	if !c.now.Has(e) { // the condition of the write finds it
		return nil
	}
	k, inSpan := c.keys.Get(e.KV.Key), c.until.Has(e)
	if k == nil {
		if !inSpan && !c.keys.Spilled() {
			return nil
		}
		k = &change{InSpan: inSpan}
		if err := c.keepOld(k, e); err != nil {
			return err
		}
		c.keys.Add(e.KV.Key, k)
	}
	k.Last, k.Later, k.Present = e.KV.Mod, !inSpan, state{}
	k.MultiKey = k.MultiKey || isMultiKey(e)
	if !e.Deleted {
		k.Present = stateOf(&e.KV)
	}
	return c.keys.Spill(c.limit)
}

// keepOld saves the state before an event, if that may be the key's first in the span.
func (c *changedKeys) keepOld(k *change, e *kv.Event) (err error) {
	switch {
	case !k.InSpan:
		return nil
	case e.Prev == nil && (e.Deleted || e.KV.Version > 1): // it must not pass for a new key, which would be deleted
		return kv.CodeCompacted
	case e.Prev == nil:
	case e.Prev.Mod > c.base && c.keys.Spilled(): // a run has the first
		return nil
	default:
		k.Value, err = c.keys.Append(e.Prev.Value)
	}
	k.Old, k.HasOld = stateOf(e.Prev), true
	return err
}

// entries yields those of the keys that differ from their old state, in ascending order.
func (c *changedKeys) entries(yield func(*entry) error) error {
	join := func(earlier, later *change) {
		earlier.Last, earlier.Later, earlier.Present = later.Last, later.Later, later.Present
		earlier.MultiKey = earlier.MultiKey || later.MultiKey
	}
	return c.keys.Each(join, func(key string, k *change) error {
		switch {
		case !k.InSpan:
			return nil
		case !k.HasOld: // the history lacks an event
			return kv.CodeCompacted
		case k.Old == k.Present:
			return nil
		}
		e, err := c.entryOf(key, k)
		if err != nil {
			return err
		}
		return yield(e)
	})
}

func (c *changedKeys) entryOf(key string, k *change) (*entry, error) {
	e := &entry{Key: []byte(key), Missing: !k.Present.Exists, Lease: k.Present.Lease,
		Changed: k.Last, Planned: max(c.now.Revision, k.Last), Later: k.Later, MultiKey: k.MultiKey}
	if !k.Old.Exists {
		return e, nil
	}
	value, err := c.keys.Read(k.Value)
	e.Old = &oldValue{Value: value, Lease: k.Old.Lease}
	return e, err
}

func (c *changedKeys) close() { c.keys.Close() }

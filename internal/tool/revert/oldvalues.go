package revert

import (
	"context"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

// touchedKey is a key that the client has changed.
type touchedKey struct {
	key []byte
	streaks
	planned int64 // the revision of its shard at the plan
}

// pairAt returns a key as of a revision, or nil if it was missing.
type pairAt func(key []byte, revision int64) (*kv.KV, error)

// pairsOf reads the target's past. Such a read follows a split, so it never makes the planner repeat a shard.
func (t *Target) pairsOf(ctx context.Context) pairAt {
	return func(key []byte, revision int64) (*kv.KV, error) {
		reply, _, err := t.rows.Range(ctx, kv.Range{Interval: kv.Key(key), Revision: revision})
		if err != nil || len(reply.KVs) == 0 {
			return nil, err
		}
		return &reply.KVs[0], nil
	}
}

// before returns the version that a streak has replaced, or nil if it has created the key.
func (k *touchedKey) before(read pairAt, r replaced) (*kv.KV, error) {
	pair, err := read(k.key, r.Revision)
	if err == nil && pair == nil && r.Exists { // it must not pass for a new key, which would be deleted
		return nil, kv.CodeCompacted
	}
	return pair, err
}

// entry returns nil if nothing remains of the client's changes.
func (k *touchedKey) entry(read pairAt) (*entry, error) {
	first, err := k.before(read, k.BeforeFirst)
	if err != nil {
		return nil, err
	}
	e := &entry{Key: k.key, Missing: !k.Present.Exists, Lease: k.Present.Lease, Changed: k.Last, Planned: k.planned,
		Later: k.Later, Overwritten: k.Foreign && !k.Later}
	old := first
	if !k.Foreign && k.BeforeLast != k.BeforeFirst {
		last, err := k.before(read, k.BeforeLast)
		if err != nil {
			return nil, err
		}
		if between := stateOf(last); between == k.Present { // the last streak has changed nothing
			e.Overwritten = true
		} else {
			old, e.Interleaved = last, between != stateOf(first)
		}
	}
	if stateOf(old) == k.Present {
		return nil, nil
	}
	if old != nil {
		e.Old = &oldValue{Value: old.Value, Lease: old.Lease}
	}
	return e, nil
}

// oldValues turns touched keys into entries, in their order. All shards share one, so that
// many reads are in flight even if each shard has few keys, and only their values are in memory.
type oldValues struct {
	read    pairAt
	write   func(*entry) error
	waiting []touchedKey // fewer than keysInFlight
}

func (v *oldValues) add(k touchedKey) error {
	if v.waiting = append(v.waiting, k); len(v.waiting) < keysInFlight {
		return nil
	}
	return v.flush()
}

func (v *oldValues) flush() error {
	keys, entries := v.waiting, make([]*entry, len(v.waiting))
	v.waiting = nil
	err := async.Each(len(keys), keysInFlight, func(i int) (err error) {
		entries[i], err = keys[i].entry(v.read)
		return err
	})
	for _, e := range entries {
		if err == nil && e != nil {
			err = v.write(e)
		}
	}
	return err
}

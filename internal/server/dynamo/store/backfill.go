package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/shardwalk"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// A backfill stores an entry in a transaction that compares the item's revision and the schema. Each shard of a transaction
// costs as much as many entries, and the entries of neighbouring items lie all over the table. So a step
//
//  1. reads enough items to have several entries for every shard, and keeps only their keys;
//  2. sorts the entries by their shards;
//  3. cuts that list into batches, each of which thus has few shards.
//
// For example, a table has 128 shards. A step reads 8,192 items from one of them, and 127 entries then need about five
// shards. In the order of their items, they would need about 80.

const (
	// entriesPerShard is how many items a step reads for each shard of the table, up to maxBackfillRows.
	entriesPerShard = 64
	maxBackfillRows = 1 << 16

	// batchEntries bounds a batch, and so the items whose writers wait for it.
	batchEntries = 512
	// With the comparison of the schema, a batch is within the default of max-txn-ops in each shard,
	// and within the shards of a narrow transaction.
	batchOps    = kv.MaxTxnOps - 1
	batchShards = twophase.NarrowParts - 1
)

// newEntry is an entry that is to be stored, unless its item has changed.
type newEntry struct {
	key, item        []byte // the keys of both rows
	revision         int64  // of the item
	shard, itemShard int
}

// backfill stores the entries of a page of items, and returns the position after it.
func (k *task) backfill(ctx context.Context, x *schema.Index) (*shardwalk.Position, error) {
	var entries []newEntry
	var items int
	limit := min(max(entriesPerShard*len(k.table.rows.Keyspaces()), taskRows), maxBackfillRows)
	next, err := k.read(ctx, kv.Range{Interval: schema.Items, Limit: int64(limit)}, func(rows []kv.KV) (kept int, _ error) {
		more, err := k.entriesOf(ctx, x, rows)
		if err != nil {
			return 0, err
		}
		for _, e := range more {
			kept += len(e.key) + len(e.item)
		}
		entries = append(entries, more...)
		items += len(rows)
		return kept, k.keepLock(ctx)
	})
	if err != nil {
		return nil, err
	}
	k.store.Pause(BeforeEntries)
	batches := batchesOf(entries)
	if err := async.Each(len(batches), taskWrites, func(i int) error { return k.storeEntries(ctx, batches[i]) }); err != nil {
		return nil, err
	}
	k.store.Counts.Backfilled.Add(uint64(items))
	return next, nil
}

// entriesOf returns the entries of the items that belong in an index. They do not alias the rows.
func (k *task) entriesOf(ctx context.Context, x *schema.Index, rows []kv.KV) (entries []newEntry, _ error) {
	held := memory.NewHold(ctx)
	defer held.Release()
	for _, pair := range rows {
		held.Release()
		item, err := k.store.decodeOrSkip(k.table, &held, pair)
		if err != nil {
			return nil, err
		}
		if key := x.Entry(item, pair.Key); key != nil {
			entries = append(entries, newEntry{key: key, item: bytes.Clone(pair.Key), revision: pair.Mod,
				shard: k.table.rows.ShardOf(key), itemShard: k.table.rows.ShardOf(pair.Key)})
		}
	}
	return entries, nil
}

// batchesOf sorts entries by their shards, and cuts them into batches.
func batchesOf(entries []newEntry) (batches [][]newEntry) {
	slices.SortStableFunc(entries, func(a, b newEntry) int { return cmp.Compare(a.shard, b.shard) })
	for len(entries) > 0 {
		size := firstBatch(entries)
		batches = append(batches, entries[:size])
		entries = entries[size:]
	}
	return batches
}

// firstBatch returns how many of the first entries fit into one batch. It is at least 1.
func firstBatch(entries []newEntry) int {
	puts, compares, shards := map[int]int{}, map[int]int{}, map[int]bool{}
	for i, e := range entries {
		puts[e.shard]++
		compares[e.itemShard]++
		shards[e.shard], shards[e.itemShard] = true, true
		if i == batchEntries || puts[e.shard] > batchOps || compares[e.itemShard] > batchOps || len(shards) > batchShards {
			return i
		}
	}
	return len(entries)
}

// storeEntries stores a batch. It leaves out the items that have changed, whose writers know of the index.
//
// It goes on with the halves of a batch that has failed. They are less likely to meet a writer, and they may fit
// where the keys are long, the cluster's limits are low, or shards have split.
func (k *task) storeEntries(ctx context.Context, batch []newEntry) error {
	if len(batch) == 0 {
		return nil
	}
	if err := k.keepLock(ctx); err != nil {
		return err
	}
	parts := []client.Part{k.table.rows.Part(kv.Txn{Compares: []kv.Compare{k.table.unchanged()}})}
	for _, e := range batch {
		parts = append(parts, k.table.rows.Part(kv.Txn{Compares: []kv.Compare{kv.ModIs(e.item, e.revision)}, Then: []kv.Op{kv.Put{Key: e.key, Value: e.item}}}))
	}
	held, err := k.store.transact(ctx, parts...)
	switch {
	case held:
		return nil
	case err == nil:
		k.store.Counts.Conflicts.Add(1)
		if batch, err = k.withoutChanged(ctx, batch); err != nil {
			return err
		}
	case len(batch) == 1 || !fewerMayFit(err):
		return err
	}
	if err := k.storeEntries(ctx, batch[:len(batch)/2]); err != nil {
		return err
	}
	return k.storeEntries(ctx, batch[len(batch)/2:])
}

func fewerMayFit(err error) bool {
	return errors.Is(err, kv.CodeTooLarge) || errors.Is(err, kv.CodeTooManyOps) || errors.Is(err, kv.CodeTooManyRows) ||
		errors.Is(err, ErrConflict)
}

// withoutChanged follows a batch whose compares have failed, and returns the entries whose items are still the same.
// If all are, the schema has changed.
func (k *task) withoutChanged(ctx context.Context, batch []newEntry) ([]newEntry, error) {
	refs := make([]Ref, len(batch))
	for i, e := range batch {
		refs[i] = Ref{k.table, e.item}
	}
	var same []newEntry
	_, err := fetch(ctx, refs, 0, func(i int, now fetched) (bool, error) {
		if now.pair.Mod == batch[i].revision {
			same = append(same, batch[i])
		}
		return true, nil
	})
	if err == nil && len(same) == len(batch) {
		return nil, errStartOver
	}
	return same, err
}

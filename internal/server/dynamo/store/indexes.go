package store

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/shardwalk"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

const (
	// indexTask clears fences after a change of the schema, switches streams, and builds and deletes indexes.
	indexTask = "index"
	// deletesAtOnce is the rows that one transaction deletes, which is within the default of max-txn-ops.
	deletesAtOnce = 100
	// progressEvery is the time between the log lines of an index that takes long.
	progressEvery = time.Minute
)

// errStartOver says that the table has changed under a step, which must be taken again.
var errStartOver = errors.New("the schema has changed, or the table was restored")

// changeIndexes takes steps until the table has no change in progress.
func (s *Store) changeIndexes(ctx context.Context, stored string) error {
	var last *task
	reported := time.Now()
	for retry := newRetries(); ; {
		k, err := s.openTask(ctx, stored, indexTask)
		if err != nil {
			return err
		}
		if t := k.table.Schema; t.Deleting || !t.Changing() {
			if last != nil {
				last.unlock(ctx)
			}
			return nil
		}
		if last == nil {
			if err := s.mayTakeOver(ctx, k.table); err != nil {
				return err
			}
		}
		switch err := k.step(ctx, last == nil); {
		case errors.Is(err, errStartOver):
			if retry.wait(ctx) != nil {
				return err
			}
		case err != nil:
			return err
		default:
			retry = newRetries()
		}
		last = k
		if x, at := k.table.Schema.Pending(), k.position.Walk; x != nil && at != nil && time.Since(reported) > progressEvery {
			reported = time.Now()
			s.Log.Info("a DynamoDB index is "+string(x.State), "table", stored, "index", x.Name, "percent", at.Percent(k.table.rows.Layout().Shards))
		}
	}
}

// step clears the fences or handles one page, and records that.
func (k *task) step(ctx context.Context, first bool) error {
	select {
	case k.store.tasks.indexing <- struct{}{}:
		defer func() { <-k.store.tasks.indexing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	ctx, release := withScope(ctx)
	defer release()
	if err := k.lock(ctx); err != nil {
		return err
	}
	began := k.lockedAt
	k.store.Pause(AfterLock)
	if first && !k.table.Schema.Settling { // to clear the fences finds the shards too
		_, _ = k.table.rows.Shards(ctx) // batches are formed by the shards that are known, and work without them
	}
	record, err := k.work(ctx)
	if err != nil {
		return err
	}
	k.store.Pause(AfterWork)
	if err := k.checkNotRestored(ctx, began); err != nil {
		return err
	}
	k.store.Pause(BeforeRecord)
	record.Compares = append(record.Compares, kv.ModIs(k.positionRow, k.revision))
	return k.commit(ctx, record)
}

// checkNotRestored makes sure that the step is recorded only in a state that has all its work. began is the lock's revision at its start.
//
// A restore keeps the revisions of rows. So if the backup was taken during this step, the schema and the position look
// unchanged although the work is undone. A restore also compacts the history, which shows here. One that comes after
// this check has a backup from either side of the save. An older one makes the record fail, and a newer one has the work.
func (k *task) checkNotRestored(ctx context.Context, began int64) error {
	if err := k.save(ctx); errors.Is(err, errLocked) {
		return errStartOver
	} else if err != nil {
		return err
	}
	_, _, err := k.table.rows.Range(ctx, kv.Range{Interval: kv.Key(k.lockRow), Revision: began})
	if errors.Is(err, kv.CodeCompacted) {
		return errStartOver
	}
	return err
}

// commit runs a transaction whose compares fail only if the table has changed.
func (k *task) commit(ctx context.Context, op kv.Txn) error {
	held, err := k.store.transact(ctx, k.table.rows.Part(op))
	if err == nil && !held {
		return errStartOver
	}
	return err
}

// work does a step, and returns the transaction that records it.
func (k *task) work(ctx context.Context) (record kv.Txn, _ error) {
	next := k.table.Schema.Clone()
	if next.Settling {
		err := k.settle(ctx, next)
		return k.table.replacement(next), err
	}
	if stream := next.PendingStream(); stream != nil {
		return k.switchStream(ctx, next, stream)
	}
	x := next.Pending()
	if job := jobOf(x); k.position.Job != job {
		k.position = position{Job: job}
	}
	handlePage := k.backfill
	if x.State == schema.Deleting {
		handlePage = k.cleanUp
	}
	after, err := handlePage(ctx, x)
	if err != nil {
		return record, err
	}
	switch {
	case after != nil:
		advance := kv.Put{Key: k.positionRow, Value: mustJSON(position{Job: k.position.Job, Walk: after})}
		return kv.Txn{Compares: []kv.Compare{k.table.unchanged()}, Then: []kv.Op{advance}}, nil
	case x.State == schema.Creating:
		x.State = schema.Active
	default:
		id := x.ID
		next.Indexes = slices.DeleteFunc(next.Indexes, func(other schema.Index) bool { return other.ID == id })
	}
	if following := next.Pending(); following != nil && following.State == schema.Creating && !following.Exact {
		next.Settling = true // a rebuild takes one index after the other, and each must first lose its entries
	}
	return k.table.replacement(next), nil
}

func jobOf(x *schema.Index) string { return string(x.State) + " " + x.ID }

// settle excludes the writers who do not know the schema, and records that in next.
//
// Until then, one who knows a new index can store an entry, and one who does not can change its item with the fence of
// another shard. That entry would stay for ever. So an index becomes exact by losing all its entries before its backfill begins.
func (k *task) settle(ctx context.Context, next *schema.Table) error {
	next.Settling, next.FormerTTL = false, ""
	if err := clearFences(ctx, k.table); err != nil {
		return err
	}
	x := next.Pending()
	if x == nil || x.State != schema.Creating || x.Exact || k.position.Job == jobOf(x) {
		return nil
	}
	if err := k.beforeBuild(ctx); err != nil {
		return err
	}
	x.Exact = true
	return k.table.rows.Pages(ctx, kv.Range{Interval: x.Entries(), KeysOnly: true}, func(page kv.RangeReply, _ int64) error {
		if err := k.keepLock(ctx); err != nil {
			return err
		}
		return k.inChunks(page.KVs, deletesAtOnce, func(chunk []kv.KV) error { return k.deleteEntries(ctx, chunk) })
	})
}

// cleanUp deletes a page of an index's entries, and returns the position after it.
func (k *task) cleanUp(ctx context.Context, x *schema.Index) (*shardwalk.Position, error) {
	entries, next, err := k.page(ctx, x.Entries(), true)
	if err != nil {
		return nil, err
	}
	k.store.Pause(BeforeEntries)
	return next, k.inChunks(entries, deletesAtOnce, func(chunk []kv.KV) error { return k.deleteEntries(ctx, chunk) })
}

// deleteEntries compares the schema, because a restore may have made the index active again.
func (k *task) deleteEntries(ctx context.Context, entries []kv.KV) error {
	op := kv.Txn{Compares: []kv.Compare{k.table.unchanged()}}
	for _, entry := range entries {
		op.Then = append(op.Then, kv.DeleteRange{Interval: kv.Key(entry.Key)})
	}
	return k.commit(ctx, op)
}

package store

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/shardwalk"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// lockTicks is how long a task's lock lasts. Its holder renews it for each page, and within a page that takes long.
const lockTicks = 15

// errLocked says that another gateway runs a task, or has got ahead.
var errLocked = errors.New("another gateway runs the task")

// lock is the value of a task's lock. It has no lease, because nothing depends on it.
type lock struct {
	Owner string `json:"owner"`
	Until int64  `json:"until"` // the cluster's time, in milliseconds
}

// position is how far a task has come. A row that v0.7 has left has a field "next" in place of Walk, so its task starts again.
type position struct {
	Job   string              `json:"job,omitzero"`   // what Walk belongs to
	Walk  *shardwalk.Position `json:"walk,omitzero"`  // the first row that is not done; nil at the start
	Ended int64               `json:"ended,omitzero"` // the cluster's time after the last sweep, in milliseconds
	// Only the task that counts has these.
	Counting *Tally `json:"counting,omitzero"` // of the rows before Walk
	Counted  *Tally `json:"counted,omitzero"`  // by the last whole pass
}

// task is the stored state of one task of one table.
type task struct {
	store                *Store
	table                *Table
	lockRow, positionRow []byte
	position             position
	revision             int64 // of the position's row
	lockedAt             int64 // the revision at which the lock was last taken, or 0

	// renewing guards lockedAt and renewed while a step writes concurrently. It is held across
	// calls to the cluster, during which the waiters of a mutex would stop virtual time.
	renewing chan struct{}
	renewed  time.Time
}

// openTask reads a table's schema and a task's position. An unreadable position starts the task over.
func (s *Store) openTask(ctx context.Context, stored, name string) (*task, error) {
	t, err := s.open(ctx, stored)
	if err != nil {
		return nil, err
	}
	k := &task{store: s, table: t, renewing: make(chan struct{}, 1)}
	k.lockRow, k.positionRow = schema.Task(name)
	pair, _, err := t.rows.Get(ctx, k.positionRow)
	if json.Unmarshal(pair.Value, &k.position) != nil {
		k.position = position{}
	}
	k.revision = pair.Mod
	return k, err
}

// lock takes or renews the lock.
func (k *task) lock(ctx context.Context) error {
	now, revision, err := k.freeLock(ctx)
	if err != nil {
		return err
	}
	k.renewed = time.Now()
	k.lockedAt, err = k.replace(ctx, k.lockRow, revision, mustJSON(lock{k.store.owner, now.Add(lockTicks * k.store.Tick).UnixMilli()}))
	return err
}

// freeLock returns the cluster's time and the revision of the lock's row. It fails with errLocked while another Store holds the lock.
func (k *task) freeLock(ctx context.Context) (now time.Time, revision int64, _ error) {
	now, err := k.store.now(ctx, k.table)
	if err != nil {
		return now, 0, err
	}
	pair, _, err := k.table.rows.Get(ctx, k.lockRow)
	if err != nil {
		return now, 0, err
	}
	var held lock
	term := lockTicks * k.store.Tick
	if json.Unmarshal(pair.Value, &held) == nil && held.Owner != k.store.owner {
		if left := time.UnixMilli(held.Until).Sub(now); left > 0 && left < 2*term { // more is left only after a clock was wrong
			return now, 0, errLocked
		}
	}
	return now, pair.Mod, nil
}

// keepLock renews the lock once a third of its term has passed. It may be called concurrently.
func (k *task) keepLock(ctx context.Context) error {
	k.renewing <- struct{}{}
	defer func() { <-k.renewing }()
	if time.Since(k.renewed) < lockTicks*k.store.Tick/3 {
		return nil
	}
	return k.lock(ctx)
}

// unlock lets another gateway start the next task at once. If it fails, the lock expires.
func (k *task) unlock(ctx context.Context) {
	if k.lockedAt != 0 {
		_, _, _ = k.table.rows.Txn(ctx, kv.Txn{Compares: []kv.Compare{kv.ModIs(k.lockRow, k.lockedAt)}, Then: []kv.Op{kv.DeleteRange{Interval: kv.Key(k.lockRow)}}})
	}
}

// save stores the position, unless somebody else has done so since it was read.
func (k *task) save(ctx context.Context) error {
	revision, err := k.replace(ctx, k.positionRow, k.revision, mustJSON(k.position))
	if err == nil {
		k.revision = revision
	}
	return err
}

// replace writes one of the task's rows if that still has a revision, and returns its new one.
func (k *task) replace(ctx context.Context, row []byte, revision int64, value []byte) (int64, error) {
	reply, revision, err := k.table.rows.Txn(ctx, kv.Txn{Compares: []kv.Compare{kv.ModIs(row, revision)}, Then: []kv.Op{kv.Put{Key: row, Value: value}}})
	if err != nil {
		return 0, err
	} else if !reply.Succeeded {
		return 0, errLocked
	}
	return revision, nil
}

func mustJSON[T lock | position](v T) []byte {
	raw, err := json.Marshal(v)
	if err != nil {
		panic(err) // both have only strings and numbers
	}
	return raw
}

// The bounds of a page, which is what a task handles before it saves its position.
const (
	taskRows  = 1024    // unless it builds an index
	taskReads = 16      // each of one shard
	taskBytes = 8 << 20 // that the task keeps in memory, apart from those of the last read
)

// read passes the rows of the next page to take, which returns how many bytes of them it keeps. op.Limit bounds the rows
// of the whole page. It returns the position after the page, which is nil at the end of the table.
// What take keeps stays reserved until the scope of ctx ends.
func (k *task) read(ctx context.Context, op kv.Range, take func([]kv.KV) (int, error)) (*shardwalk.Position, error) {
	next := cmp.Or(k.position.Walk, new(shardwalk.Position))
	held, kept := memory.NewHold(ctx), 0
	defer func() { _ = held.Set(kept) }() // it shrinks
	for reads := 0; next != nil && op.Limit > 0 && reads < taskReads && kept < taskBytes; reads++ {
		if err := held.Set(kept + kv.MaxPayload); err != nil {
			if reads > 0 { // the next page has the rest
				break
			}
			return nil, err
		}
		rows, after, err := k.table.rows.ControlPlane().Walk(ctx, op, *next)
		if err != nil {
			return nil, err
		}
		size, err := take(rows)
		if err != nil {
			return nil, err
		}
		next = after
		kept += size
		op.Limit -= int64(len(rows))
	}
	return next, nil
}

// page is read for a task that keeps all rows.
func (k *task) page(ctx context.Context, keys kv.Interval, keysOnly bool) (rows []kv.KV, next *shardwalk.Position, err error) {
	next, err = k.read(ctx, kv.Range{Interval: keys, Limit: taskRows, KeysOnly: keysOnly}, func(more []kv.KV) (int, error) {
		rows = append(rows, more...)
		return sizeOf(more), nil
	})
	return rows, next, err
}

// taskWrites is how many transactions a task has under way.
const taskWrites = 8

// inChunks calls do concurrently for all rows, with at most size of them that are in one shard.
func (k *task) inChunks(rows []kv.KV, size int, do func(chunk []kv.KV) error) error {
	var chunks [][]kv.KV
	open := map[int]int{} // by shard, the index of its last chunk
	for _, pair := range rows {
		shard := k.table.rows.ShardOf(pair.Key)
		if i, found := open[shard]; !found || len(chunks[i]) == size {
			open[shard], chunks = len(chunks), append(chunks, nil)
		}
		chunks[open[shard]] = append(chunks[open[shard]], pair)
	}
	return async.Each(len(chunks), taskWrites, func(i int) error { return do(chunks[i]) })
}

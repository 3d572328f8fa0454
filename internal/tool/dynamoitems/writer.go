package dynamoitems

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/kv"
)

// The bounds of the pause before a write is repeated.
const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = 2 * time.Second
)

// Destination is a DynamoDB table.
type Destination struct {
	Client         *client.Client
	Keyspace, Name string // of the Tagma table
	Rows           *client.Table
	Schema         *schema.Table // with which the records are parsed
}

// Writer writes records to one table.
type Writer struct {
	to      Destination
	store   *store.Store
	table   *store.Table
	budget  store.Budget
	timeout time.Duration
	deleted atomic.Int64

	timedOut atomic.Pointer[error] // of the first batch that has; the load then ends
}

// OpenWriter returns a Writer that never reaches a later table of the same name.
func OpenWriter(ctx context.Context, to Destination) (*Writer, error) {
	s := store.New(to.Client, to.Keyspace, store.Options{})
	table, err := s.Adopt(ctx, to.Name, to.Rows)
	if err != nil {
		return nil, err
	}
	return &Writer{to: to, store: s, table: table}, nil
}

// Loader returns a loader that gives each batch of records the time timeout, from when it has the memory to begin.
func (w *Writer) Loader(timeout time.Duration) *records.Loader {
	w.timeout = timeout
	return records.NewBatchLoader(w.putAll, w.to.Rows.ShardOf, store.LoadItems, timeout)
}

// Deleted returns the number of acknowledged records that delete an item, whether that existed or not.
func (w *Writer) Deleted() int64 { return w.deleted.Load() }

func (w *Writer) putAll(ctx context.Context, batch []kv.Put) []error {
	return slices.Repeat([]error{w.write(ctx, batch)}, len(batch))
}

// write divides a batch whose items do not fit the budget.
func (w *Writer) write(ctx context.Context, batch []kv.Put) error {
	err := w.budget.Do(ctx, func(ctx context.Context) error { return w.writeInTime(ctx, batch) })
	if !apierr.LacksMemory(err) || len(batch) == 1 {
		return plain(err)
	}
	if err := w.write(ctx, batch[:len(batch)/2]); err != nil {
		return err
	}
	return w.write(ctx, batch[len(batch)/2:])
}

// writeInTime gives up at once after a timeout, or batches that run alone would each wait for an outage in turn.
func (w *Writer) writeInTime(ctx context.Context, batch []kv.Put) error {
	if earlier := w.timedOut.Load(); earlier != nil {
		return *earlier
	}
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	err := w.writeAtOnce(ctx, batch)
	if err != nil && ctx.Err() != nil {
		w.timedOut.CompareAndSwap(nil, &err)
	}
	return err
}

func (w *Writer) writeAtOnce(ctx context.Context, batch []kv.Put) error {
	var cost int
	for _, record := range batch {
		cost += attr.DecodeCost(record.Value)
	}
	held := memory.NewHold(ctx)
	if err := held.Set(cost); err != nil {
		return err
	}
	changes := make([]store.Change, len(batch))
	var deletes int64
	for i, record := range batch {
		if record.Value == nil {
			deletes++
			changes[i] = w.change(record.Key, nil)
			continue
		}
		item, err := attr.Decode(record.Value)
		if err != nil {
			return err
		}
		changes[i] = w.change(record.Key, item)
	}
	if err := w.persist(ctx, changes); err != nil {
		return err
	}
	w.deleted.Add(deletes)
	return nil
}

var errReplaced = advice.Wrap(client.ErrNoTable, "load the input again from its start", "the table was replaced during the load")

// change leaves an equal item alone, so a load that is repeated adds nothing to the table's history.
func (w *Writer) change(row []byte, item attr.Map) store.Change {
	return store.Change{Ref: store.Ref{Table: w.table, Row: row}, Apply: func(now *schema.Table, old attr.Map) (attr.Map, error) {
		if now.ID != w.to.Schema.ID || now.Salt != w.to.Schema.Salt {
			return nil, errReplaced
		}
		if attr.Equal(old, item) {
			return nil, store.ErrUnchanged
		}
		return item, nil
	}}
}

// persist repeats changes that find the table unavailable until ctx ends.
func (w *Writer) persist(ctx context.Context, changes []store.Change) error {
	var pause time.Duration
	for {
		err := w.store.Load(ctx, changes)
		if !store.IsUnavailable(err) {
			return err
		}
		pause = flow.Backoff(pause, minBackoff, maxBackoff)
		if !async.Sleep(ctx, pause/2+rand.N(pause/2)) {
			cause, _ := advice.Split(err)
			return &advice.Error{Outcome: client.OutcomeUnknown, Cause: fmt.Sprintf("a write was not acknowledged within --timeout (%s)", cause), Next: "run `tagma status`", Err: ctx.Err()}
		}
	}
}

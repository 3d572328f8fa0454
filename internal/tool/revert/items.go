package revert

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/kv"
)

// itemWriter writes the items of a DynamoDB table as a gateway does, so that the table's present indexes and its stream follow.
type itemWriter struct {
	store  *store.Store
	table  *store.Table
	now    time.Time // by the cluster's clock, when the run began
	budget store.Budget
}

func openItems(ctx context.Context, t *Target) (*itemWriter, error) {
	s := store.New(t.client, t.scope.Keyspace, store.Options{})
	table, err := s.Adopt(ctx, t.scope.Table, t.table)
	if err != nil {
		return nil, err
	}
	holder, err := t.holder(schema.Row)
	if err != nil {
		return nil, err
	}
	now, err := holder.Now(ctx)
	return &itemWriter{store: s, table: table, now: now}, err
}

// checkSchemaFormat refuses a DynamoDB table of a newer release. It would pass for a plain table, whose rows
// are all reverted, those of the schema and the indexes included.
func (t *Target) checkSchemaFormat(ctx context.Context) error {
	if t.table == nil || t.items || t.table.Layout().RouteSeparator != schema.Separator || t.table.Layout().RouteDepth != 1 {
		return nil
	}
	pair, _, err := t.table.Get(ctx, schema.Row)
	if err != nil && !errors.Is(err, kv.CodeDenied) { // no gateway can serve a table that has users
		return err
	}
	var found schema.Table
	_ = json.Unmarshal(pair.Value, &found) // an application may use the same key, and a newer schema other types
	if found.Format > schema.StreamFormat && found.Version != "" {
		return advice.Refuse("use the release that the gateways run", "%q is a DynamoDB table of a newer release", t.scope.Table)
	}
	return nil
}

// decode reserves the item's memory until the budget's step ends.
func (w *itemWriter) decode(ctx context.Context, row, value []byte) (attr.Map, error) {
	held := memory.NewHold(ctx)
	if err := held.Set(attr.DecodeCost(value)); err != nil {
		return nil, err
	}
	return w.table.Schema.DecodeItem(row, value)
}

// oldItem returns nil if the item did not exist.
func (w *itemWriter) oldItem(ctx context.Context, e *entry) (attr.Map, error) {
	if e.Old == nil {
		return nil, nil
	}
	return w.decode(ctx, e.Key, e.Old.Value)
}

func (w *itemWriter) check(ctx context.Context, e *entry, now *kv.KV) (reason Reason) {
	err := w.budget.Do(ctx, func(ctx context.Context) error {
		var present attr.Map
		old, err := w.oldItem(ctx, e)
		if err == nil && now != nil {
			present, err = w.decode(ctx, now.Key, now.Value)
		}
		switch {
		case err != nil, old == nil:
		case w.table.Schema.HasExpired(old, w.now):
			reason = Expired
		case w.table.Schema.CheckIndexKeys(present, old) != nil:
			reason = BadIndex
		}
		return err
	})
	if err != nil { // any two items fit the budget
		return NotAnItem
	}
	return reason
}

func (w *itemWriter) write(ctx context.Context, steps ...step) (Reason, error) {
	var outcome store.Outcome
	err := w.budget.Do(ctx, func(ctx context.Context) (err error) {
		outcome, err = w.restore(ctx, steps)
		return err
	})
	switch {
	case exceedsTransaction(err), apierr.Is(err, apierr.Validation): // the latter for store.MaxRoutes and the budget
		return TooLarge, nil
	case err != nil || outcome.Written:
		return "", err
	case outcome.Err != nil: // of an index that is newer than the run
		return BadIndex, nil
	}
	return Changed, nil
}

func (w *itemWriter) restore(ctx context.Context, steps []step) (store.Outcome, error) {
	changes := make([]store.Conditional, len(steps))
	for i, s := range steps {
		old, err := w.oldItem(ctx, s.entry)
		if err != nil {
			return store.Outcome{}, err
		}
		restore := func(*schema.Table, attr.Map) (attr.Map, error) { return old, nil }
		changes[i] = store.Conditional{Change: store.Change{Ref: store.Ref{Table: w.table, Row: s.Key}, Apply: restore}, If: s.condition}
	}
	return w.store.WriteIf(ctx, changes...)
}

func (w *itemWriter) name(row []byte) []byte { return w.table.Schema.NameOfRow(row) }

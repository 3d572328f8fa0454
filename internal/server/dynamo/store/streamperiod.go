package store

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// restorePeriod raises a stream's period that v0.8's `tagma table compact --history --yes` has lowered. It reads all shards
// only at the first visit. Later ones ask the schema's shard, because that command changes all shards.
// It leaves a period of 0 alone, which the removal of the last stream may just have stored.
func (s *Store) restorePeriod(ctx context.Context, t *Table) error {
	if len(t.Schema.Streams) == 0 {
		return nil
	}
	if t.periodChecked.Load() {
		if period, err := t.streamPeriod(ctx, schema.Row); err != nil || !isShortened(period) {
			return err
		}
		t.periodChecked.Store(false)
	}
	h, err := t.rows.History(ctx)
	if err != nil {
		return err
	}
	if isShortened(h.Stream) {
		if err := t.rows.ControlPlane().HoldHistory(ctx, StreamRetention); err != nil {
			return err
		}
		s.Log.Info("raised the history of a DynamoDB table to what its stream needs", "table", t.stored, "from", h.Stream, "to", StreamRetention)
	}
	t.periodChecked.Store(true)
	return nil
}

func isShortened(period time.Duration) bool { return period != 0 && period < StreamRetention }

// streamPeriod returns the one that the shard of a row has stored.
func (t *Table) streamPeriod(ctx context.Context, row []byte) (time.Duration, error) {
	route, err := t.rows.Route(kv.Key(row))
	if err != nil {
		return 0, err
	}
	result, err := route.Execute(ctx, kv.GetRetention{})
	periods, _ := result.Reply.(kv.RetentionReply)
	return time.Duration(periods.StreamMillis) * time.Millisecond, err
}

package store

import (
	"cmp"
	"context"
	"time"

	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
)

// Point-in-time recovery is the table's history, from which `tagma revert` restores. An operator can set that period too, so the
// schema says whether the API has. A tool that finds recovery enabled unasked would disable it, and so discard the operator's history.

const day = 24 * time.Hour

// RecoveryDays returns the period of a table's point-in-time recovery. It is 0 if that is disabled, or the history is shorter.
func (s *Store) RecoveryDays(ctx context.Context, name string) (int64, error) {
	t, err := s.Present(ctx, name)
	if err != nil || t.Schema.RecoveryDays == 0 {
		return 0, err
	}
	kept, err := s.history(ctx, t)
	if err != nil || kept < time.Duration(t.Schema.RecoveryDays)*day {
		return 0, err
	}
	return t.Schema.RecoveryDays, nil
}

func (s *Store) history(ctx context.Context, t *Table) (time.Duration, error) {
	h, err := t.rows.History(ctx)
	if err != nil {
		return 0, err
	}
	return cmp.Or(h.Period, s.client.ControlPlane().DefaultHistory()), nil
}

// SetRecoveryDays sets the table's history to so many days, or with 0 to the cluster's setting. It never shortens
// a period that an operator has set for the table or the cluster. If it fails, a repetition completes it.
func (s *Store) SetRecoveryDays(ctx context.Context, name string, days int64) error {
	t, err := s.Present(ctx, name)
	if err != nil {
		return err
	}
	if days == 0 && t.Schema.RecoveryDays == 0 {
		return nil
	}
	kept, err := s.history(ctx, t)
	if err != nil {
		return err
	}
	period, own := time.Duration(days)*day, time.Duration(t.Schema.RecoveryDays)*day
	if kept <= period || kept == own {
		if err := t.rows.SetHistory(ctx, period); err != nil {
			return err
		}
	}
	_, err = s.Alter(ctx, name, func(next *schema.Table) error {
		next.RecoveryDays = days
		return nil
	})
	return err
}

package apps

import (
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/tool/revert"
)

// revertBesideTransfer requires that a revert is refused if a transaction after its plan has written a key of an earlier one.
func (u *undo) revertBesideTransfer(ctx context.Context, at time.Time) error {
	if !u.marked {
		return nil
	}
	target, err := u.target()
	if err != nil {
		return err
	}
	if err := u.putBoth(ctx, "a", "b", "first"); err != nil {
		return err
	}
	plan, err := target.Plan(ctx, "", revert.Span{At: at}, func(int64) {})
	if err != nil {
		return err
	}
	defer plan.Close()
	if err := u.putBoth(ctx, "b", "c", "second"); err != nil {
		return err
	}
	_, err = target.Run(ctx, plan, revert.Options{Write: true, Report: func(revert.Result) error { return nil }})
	conflict, refused := errors.AsType[*revert.ConflictError](err)
	stoppedHalfway := refused && conflict.Begun
	switch {
	case err == nil || stoppedHalfway:
		return model.Atomicity.Violated("a revert of %s was not refused after a transfer (%v)", u.prefix, err)
	case refused:
		return nil
	}
	return err
}

// putBoth gives two keys a value in one transaction.
func (u *undo) putBoth(ctx context.Context, first, second, value string) error {
	return u.data.With(ctx, func(s Store) error {
		return s.Update(ctx, func(tx *client.Tx) error {
			tx.Put([]byte(u.prefix+first), []byte(value))
			tx.Put([]byte(u.prefix+second), []byte(value))
			return nil
		})
	})
}

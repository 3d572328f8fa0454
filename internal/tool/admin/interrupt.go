package admin

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/session"
)

// Interrupted returns an error if ctx was cancelled, as opposed to timed out. Queries
// that a cancellation cut short say nothing about the nodes, so callers discard them.
func Interrupted(ctx context.Context) error {
	if !errors.Is(ctx.Err(), context.Canceled) {
		return nil
	}
	if outcome.Sent(ctx) {
		return advice.Wrap(ctx.Err(), checkFirst, "interrupted")
	}
	return &advice.Error{Outcome: session.OutcomeNotDone, Cause: "interrupted; the cluster was not changed", Err: ctx.Err()}
}

package cli

import (
	"context"
	"io"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// untilInterrupted is an output that fails once its context is cancelled.
type untilInterrupted struct {
	ctx context.Context
	w   io.Writer
}

func (u untilInterrupted) Write(p []byte) (int, error) {
	if err := admin.Interrupted(u.ctx); err != nil {
		return 0, err
	}
	return u.w.Write(p)
}

// observe runs queries that change nothing. After Ctrl-C every node looks silent to
// them, so whatever they then print or conclude is dropped.
func (a *app) observe(ctx context.Context, queries func() error) error {
	stdout, stderr := a.out, a.err
	a.out, a.err = untilInterrupted{ctx, stdout}, untilInterrupted{ctx, stderr}
	defer func() { a.out, a.err = stdout, stderr }()
	return blameInterruption(ctx, queries())
}

// blameInterruption replaces a failure after Ctrl-C, whose stated cause would be wrong.
// It keeps one that leaves the outcome of a change unknown.
func blameInterruption(ctx context.Context, err error) error {
	if interruption := admin.Interrupted(ctx); err != nil && interruption != nil && !client.Unknown(err) {
		return interruption
	}
	return err
}

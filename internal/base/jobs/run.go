package jobs

import (
	"context"

	"github.com/tagma-db/tagma/internal/base/async"
)

// Step names a part of a command that is done for each group or file.
type Step string

// The steps. Those of one command never overlap.
const (
	Seed     Step = "seed"     // give a working copy the state of the previous backup
	Download Step = "download" // fetch a group's state from its members
	Verify   Step = "verify"   // make a working copy, and compare it with its certificate
	Compare  Step = "compare"  // compare the downloaded rows with their trees
	Extend   Step = "extend"   // write what has changed to a series
	Checksum Step = "checksum" // hash a file
	List     Step = "list"     // read the names of a group's keyspaces
	Edit     Step = "edit"     // change a group's state for a new cluster
	Install  Step = "install"  // copy a group's state to a new node
	Upload   Step = "upload"   // send a keyspace to a running cluster
)

// Observer lets a test delay, count or fail jobs. It is called in place of job i of the n that a step has.
type Observer func(ctx context.Context, step Step, i, n int, job func() error) error

type observerKey struct{}

// WithObserver returns a context in which Each passes every job to o.
func WithObserver(ctx context.Context, o Observer) context.Context {
	return context.WithValue(ctx, observerKey{}, o)
}

// AtMost returns a context for steps that can use no more than count jobs.
func AtMost(ctx context.Context, count int) context.Context { return With(ctx, min(Count(ctx), count)) }

// Each is Limited with Count calls at a time.
func Each(ctx context.Context, step Step, n int, do func(ctx context.Context, i int) error) error {
	observe, observed := ctx.Value(observerKey{}).(Observer)
	if !observed {
		return Limited(ctx, Count(ctx), n, do)
	}
	return Limited(ctx, Count(ctx), n, func(ctx context.Context, i int) error {
		return observe(ctx, step, i, n, func() error { return do(ctx, i) })
	})
}

// Limited calls do for 0 to n-1 in that order, with up to atOnce calls at a time. The first error cancels
// the other calls, and is returned once they have all ended.
func Limited(ctx context.Context, atOnce, n int, do func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	_ = async.Each(n, atOnce, func(i int) error { // the context keeps the first error
		if ctx.Err() == nil {
			if err := do(ctx, i); err != nil {
				cancel(err)
			}
		}
		return ctx.Err()
	})
	return context.Cause(ctx)
}

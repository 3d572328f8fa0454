package outcome

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/internal/base/advice"
)

// Effect is what one request has done.
type Effect uint8

// The effects of a request.
const (
	None     Effect = iota // it was not sent, was refused, or had nothing to change
	Possible               // it may have taken effect, or may still do so
	Made
)

// EffectOf returns the effect of an atomic change that has ended with err.
func EffectOf(err error) Effect {
	switch {
	case err == nil:
		return Made
	case advice.Unknown(err):
		return Possible
	}
	return None
}

// Record is what one run of a command has changed. The zero value is empty. It is safe for
// concurrent use.
type Record struct {
	open atomic.Int64 // requests that are under way, or whose effect is Possible
	made atomic.Bool

	mu      sync.Mutex
	targets []target // in the order of Watch; the command line bounds them
	lost    error    // the first failure of the output
}

// theCluster is how a verdict names the cluster among the files that a command has changed.
const theCluster = "the cluster"

type recordKey struct{}

// With returns a context whose changes go into r.
func With(ctx context.Context, r *Record) context.Context {
	return context.WithValue(ctx, recordKey{}, r)
}

func recordOf(ctx context.Context) *Record {
	r, _ := ctx.Value(recordKey{}).(*Record)
	return r
}

// Unrecorded returns a context for requests that leave nothing behind, such as ordered queries
// and holds that expire, or whose joint effect the caller records.
func Unrecorded(ctx context.Context) context.Context {
	if recordOf(ctx) == nil {
		return ctx
	}
	return With(ctx, nil)
}

// Request is a change under way. Its effect counts as Possible until it ends.
type Request struct{ record *Record }

// Begin records that a change is about to be sent.
func Begin(ctx context.Context) Request {
	r := recordOf(ctx)
	if r != nil {
		r.open.Add(1)
	}
	return Request{r}
}

// Matters reports whether the request's effect can still alter a record.
func (q Request) Matters() bool { return q.record != nil && !q.record.made.Load() }

// End records the request's effect. It is called once.
func (q Request) End(e Effect) {
	if q.record == nil || e == Possible {
		return
	}
	if e == Made {
		q.record.made.Store(true)
	}
	q.record.open.Add(-1)
}

// Note records the effect of something that has ended.
func Note(ctx context.Context, e Effect) { Begin(ctx).End(e) }

// Atomic records the requests of change as one, whose error says whether it took effect.
func Atomic(ctx context.Context, change func(context.Context) error) error {
	q := Begin(ctx)
	err := change(Unrecorded(ctx))
	q.End(EffectOf(err))
	return err
}

// Sent reports whether the command may have changed the cluster so far.
func Sent(ctx context.Context) bool {
	r := recordOf(ctx)
	return r != nil && (r.open.Load() > 0 || r.made.Load())
}

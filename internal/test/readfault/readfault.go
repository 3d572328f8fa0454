package readfault

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/failpoint"
	"github.com/tagma-db/tagma/internal/session"
)

var (
	errTimeout = &advice.Error{Outcome: session.OutcomeNotDone, Cause: "injected timeout", Err: context.DeadlineExceeded}
	errFailure = &advice.Error{Outcome: session.OutcomeUnknown, Cause: "injected error"}
)

// fault fails the nth read of one trial.
type fault struct {
	n     int
	err   error
	lasts bool // every repetition of that read fails too, as it does while a keyspace is closed

	mu     sync.Mutex
	reads  int
	failed [2]string // the keyspace and the operation
}

type faultKey struct{}

func init() {
	failpoint.OnRead = func(ctx context.Context, keyspace, op []byte) error {
		if f, ok := ctx.Value(faultKey{}).(*fault); ok {
			return f.read([2]string{string(keyspace), string(op)})
		}
		return nil
	}
}

func (f *fault) read(what [2]string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reads++
	if f.reads == f.n {
		f.failed = what
		return f.err
	}
	if f.lasts && f.reads > f.n && what == f.failed {
		return f.err
	}
	return nil
}

// describe returns "" if the trial has made fewer than n reads.
func (f *fault) describe() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reads < f.n {
		return ""
	}
	return fmt.Sprintf("%v at read %d (%.20q in %s), lasting: %v", f.err, f.n, f.failed[1], f.failed[0], f.lasts)
}

// Each calls trial for each read that is made with its context, and for each way in which that can fail:
// with a timeout or another error, once or whenever it is repeated. The last trial for each way meets no fault.
// Each stops at the first trial that fails the test, and logs its fault.
func Each(t testing.TB, trial func(ctx context.Context)) {
	t.Helper()
	for _, err := range []error{errTimeout, errFailure} {
		for _, lasts := range []bool{false, true} {
			n := 1
			for !t.Failed() && run(t, &fault{n: n, err: err, lasts: lasts}, trial) {
				n++
			}
			if n == 1 && !t.Failed() {
				t.Fatal("the trial reads nothing with its context")
			}
		}
	}
}

// run reports whether the trial has met its fault.
func run(t testing.TB, f *fault, trial func(ctx context.Context)) bool {
	defer func() {
		if t.Failed() {
			t.Logf("the fault was: %s", f.describe())
		}
	}()
	trial(context.WithValue(t.Context(), faultKey{}, f))
	return f.describe() != ""
}

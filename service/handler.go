package service

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync/atomic"
	"time"
)

// handler contains the failures of one function of the user.
type handler struct {
	name     string
	loggedAt atomic.Int64 // Unix seconds; no result depends on it
}

// run calls f, which uses v, and returns what the caller is told: the empty Error for success.
//
// A panic of the rows is not the handler's failure. It is how a verifier rejects an incomplete proof, and how
// a replica ends a tentative run or stops after a failed disk read. So it goes on, whatever f has made of it.
func (h *handler) run(v *view, f func() error) (failure Error) {
	defer func() {
		cause := recover()
		if v.rowsPanic != nil {
			panic(v.rowsPanic)
		}
		if v.aborted != nil {
			failure = h.classify(v, v.aborted)
		} else if cause != nil {
			failure = ErrFailed
			if simulated, ok := v.rows.(interface{ Recovered(cause any) }); ok {
				simulated.Recovered(cause) // fails the test, and shows the stack
			} else {
				h.log(func() string { return fmt.Sprintf("panic: %v\n%s", cause, debug.Stack()) })
			}
		}
	}()
	return h.classify(v, f())
}

// classify keeps the texts of other errors from the result, since they may change with Go or a library.
func (h *handler) classify(v *view, err error) Error {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[Error](err); ok && e != "" && len(e) <= maxErrorBytes {
		return e
	}
	if simulated, ok := v.rows.(interface {
		Failed(handler string, cause error)
	}); ok {
		simulated.Failed(h.name, err) // fails the test
	} else {
		h.log(func() string { return fmt.Sprint(err) })
	}
	return ErrFailed
}

// log is limited to once a minute, because clients can make a handler fail at will.
func (h *handler) log(cause func() string) {
	now, last := time.Now().Unix(), h.loggedAt.Load()
	if (now >= last+60 || now < last) && h.loggedAt.CompareAndSwap(last, now) {
		slog.Error("a handler of the service failed, and its writes were discarded", "handler", h.name, "cause", cause())
	}
}

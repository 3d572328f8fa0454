package conn

import (
	"context"
	"math"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
)

// sooner is a context whose deadline is for Do alone: it needs no timer.
type sooner struct {
	context.Context
	end time.Time
}

// Deadline implements context.Context.
func (s sooner) Deadline() (time.Time, bool) {
	_, ok := s.Context.Deadline()
	return s.end, ok
}

// Soon marks ctx so that each call gets the router's timeout, which restarts while the call
// waits behind others that are being answered; see loop.postpone.
func (r *Router) Soon(ctx context.Context) context.Context {
	if s, ok := ctx.(sooner); ok {
		ctx = s.Context
	}
	end, ok := ctx.Deadline()
	if !ok {
		return sooner{Context: ctx}
	} else if time.Until(end) <= r.Timeout {
		return ctx
	}
	return sooner{ctx, time.Now().Add(r.Timeout)}
}

// WithDefault gives a slow operation its own default timeout, unless ctx or the program has set one.
func (r *Router) WithDefault(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if _, given := ctx.Deadline(); given || !r.options.TimeoutIsDefault {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, timeout)
}

// deadlines returns a call's deadline and limit.
func (r *Router) deadlines(ctx context.Context) (deadline, limit message.Ticks) {
	s, soon := ctx.(sooner)
	if soon {
		ctx = s.Context
	}
	end, given := ctx.Deadline()
	timeout := r.ticksAt(time.Now().Add(r.Timeout))
	switch {
	case soon && given:
		return min(timeout, r.ticksAt(end)), r.ticksAt(end)
	case soon:
		return timeout, math.MaxInt64
	case given:
		return r.ticksAt(end), 0
	}
	return timeout, 0
}

// timedOut returns the error that a call would get at its deadline, if its context has ended before the clock is there.
func (l *loop) timedOut(k *Call, sent bool) *Error {
	switch {
	case sent:
		return l.failure(k, session.Completion{Outcome: session.OutcomeUnknown})
	case k.token == 0:
		return l.notSent()
	case k.Read:
		return l.failure(k, session.Completion{Outcome: session.OutcomeNotDone, Status: message.Refused})
	}
	return l.failure(k, session.Completion{Outcome: session.OutcomeNotDone, Status: message.Busy})
}

// elapsed leaves out the time that the process has waited for an SSH agent, or for a CPU.
func (r *Router) elapsed() time.Duration { return r.stalls.subtractFrom(sshagent.Now().Sub(r.began)) }

func (r *Router) now() message.Ticks { return message.Ticks(r.elapsed() / Tick) }

func (r *Router) ticksAt(t time.Time) message.Ticks {
	if d := r.elapsed() + time.Until(t); d > 0 {
		return message.Ticks((d + Tick - 1) / Tick)
	}
	return 0
}

// After returns a monotonic clock that includes stalls, in nanoseconds, as it will be after d.
func (r *Router) After(d time.Duration) int64 { return int64(sshagent.Now().Sub(r.began) + d) }

// Outlasts reports whether ctx is still open after d, without the time that the process waits for a CPU.
func (r *Router) Outlasts(ctx context.Context, d time.Duration) bool {
	for end := r.elapsed() + d; d > 0; d = end - r.elapsed() {
		if !r.Pause(ctx, max(d, Tick)) { // so that it does not spin during an SSH agent's prompt
			return false
		}
		select {
		case <-r.stalls.probe():
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// Pause waits, and reports false if ctx or the router has ended first.
func (r *Router) Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-r.stop:
	case <-time.After(d):
		return true
	}
	return false
}

// Rest waits a moment, unless ctx or the router ends.
func (r *Router) Rest(ctx context.Context) bool { return r.Pause(ctx, Tick) }

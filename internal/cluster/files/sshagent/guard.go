package sshagent

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/base/advice"
)

// guards are global because the agent is: it comes from the process's environment.
var guards guardSet

type guardSet struct {
	mu   sync.Mutex
	list []*guard // one for each running command
}

type guard struct {
	ctx    context.Context
	cancel context.CancelFunc
	failed error // the first; guardSet.mu guards it
}

// Guard runs a command, and cancels it when a signature fails. Its error then names that failure,
// and keeps its outcome. If ctx ends, the requests that are waiting for the agent fail.
func Guard(ctx context.Context, command func(context.Context) error) error {
	g := new(guard)
	g.ctx, g.cancel = context.WithCancel(ctx)
	defer g.cancel()
	guards.add(g)
	err := command(g.ctx)
	guards.remove(g)
	if g.failed == nil || errors.Is(g.failed, context.Canceled) {
		return err
	}
	if !advice.Unknown(err) { // even without an error, the command may have been cut short
		return g.failed
	}
	cause, next := advice.Split(g.failed)
	if _, own := advice.Split(err); own != "" {
		next += "; " + own
	}
	return advice.Wrap(err, next, "%s", cause)
}

func (s *guardSet) add(g *guard) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, g)
}

func (s *guardSet) remove(g *guard) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = slices.DeleteFunc(s.list, func(x *guard) bool { return x == g })
}

func (s *guardSet) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.list {
		if g.failed == nil {
			g.failed = err
			g.cancel()
		}
	}
}

// onInterrupt calls abort if a command ends before stop. One that has ended already may still
// need signatures to clean up.
func (s *guardSet) onInterrupt(abort func()) (stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var stops []func() bool
	for _, g := range s.list {
		if g.ctx.Err() == nil {
			stops = append(stops, context.AfterFunc(g.ctx, abort))
		}
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

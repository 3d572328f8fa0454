package testbed

import (
	"context"
	"errors"
	"testing"
)

func TestFailuresAreViolations(t *testing.T) {
	c := &Cluster{}
	for name, err := range map[string]error{"Require": c.Require(false, "lost"), "Blame": c.Blame(t.Context(), errors.New("lost"))} {
		if !IsViolation(err) {
			t.Errorf("%s returns %v, want a violation", name, err)
		}
	}
	if err := errors.Join(c.Require(true, "lost"), c.Blame(t.Context(), nil)); err != nil {
		t.Error(err)
	}
}

func TestAnInterruptionIsNoViolation(t *testing.T) {
	c := &Cluster{}
	c.Add("")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for name, err := range map[string]error{"Accused": c.Accused(ctx), "Votes": c.Votes(ctx, c.All()), "Blame": c.Blame(ctx, ctx.Err())} {
		if err == nil || IsViolation(err) {
			t.Errorf("%s returns %v, want an error that is no violation", name, err)
		}
	}
}

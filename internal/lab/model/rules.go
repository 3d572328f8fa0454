package model

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/kv"
)

// Rule is one of the model's requirements.
type Rule int

// The rules, numbered as in docs/internals/testing.md.
const (
	Outcomes Rule = iota + 1
	Durability
	Atomicity
	Revocation
	Watches
	Bystanders
	WayBack
	Leaks
	AuditLogs
	Margin
)

var ruleNames = [...]string{Outcomes: "outcomes are true", Durability: "acknowledged writes stay", Atomicity: "transactions are whole",
	Revocation: "rights do not return", Watches: "watchers miss nothing", Bystanders: "bystanders work", WayBack: "there is a way back", Leaks: "nothing leaks",
	AuditLogs: "audit logs agree", Margin: "status is true"}

func (r Rule) String() string { return fmt.Sprintf("rule %d (%s)", int(r), ruleNames[r]) }

// Violation is an observation that a rule forbids.
type Violation struct {
	Rule Rule
	Kind string // the same for all violations of one check
	Text string
}

func (v *Violation) Error() string { return fmt.Sprintf("%v: %s", v.Rule, v.Text) }

// Violated returns a *Violation of the rule.
func (r Rule) Violated(format string, args ...any) error {
	return &Violation{r, format, fmt.Sprintf(format, args...)}
}

// transient are the refusals that a delay or a correct operator can cause at any time. The client itself retries those for contention.
var transient = []kv.Code{kv.CodeDeadline, kv.CodeCompacted, kv.CodeLeaseNotFound}

// CheckRefusal judges the error of a valid call on data that no restore has touched meanwhile.
// A fault may make such a call time out, but gives the store no reason to call it invalid.
func CheckRefusal(caller string, err error) error {
	if code, refused := errors.AsType[kv.Code](err); refused && !slices.Contains(transient, code) {
		return &Violation{Bystanders, code.Error(), fmt.Sprintf("a valid call of %s was refused: %v", caller, err)}
	}
	return nil
}

// Patience is the least time for which something must keep failing before that violates a rule.
type Patience time.Duration

// minAttempts extends the patience on a machine that is so slow that few attempts fit in it.
const minAttempts = 4

// Require repeats try, with back-off, until it succeeds or returns a violation.
func (p Patience) Require(ctx context.Context, rule Rule, what string, try func() error) error {
	began := time.Now()
	for attempt := 1; ; attempt++ {
		err := try()
		if _, violated := errors.AsType[*Violation](err); err == nil || violated {
			return err
		}
		if !launch.Sleep(ctx, min(time.Duration(attempt)*250*time.Millisecond, 3*time.Second)) {
			return ctx.Err()
		}
		if attempt >= minAttempts && time.Since(began) > time.Duration(p) {
			return &Violation{rule, what, fmt.Sprintf("%s still fails after %d attempts: %v", what, attempt, err)}
		}
	}
}

// Usage is what one node holds.
type Usage struct{ MemoryMiB, DiskMiB, OpenFiles, Sockets int64 }

// Within returns an error if a figure exceeds its bound.
func (u Usage) Within(bound Usage) error {
	if u.MemoryMiB > bound.MemoryMiB || u.DiskMiB > bound.DiskMiB || u.OpenFiles > bound.OpenFiles || u.Sockets > bound.Sockets {
		return fmt.Errorf("it holds %+v, and the bounds are %+v", u, bound)
	}
	return nil
}

package model

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

// Rule is one of the model's requirements.
type Rule int

// The rules, whose numbers appear in violations.
const (
	// Outcomes requires that a change exists after exit code 0, and not after 1 or 2.
	Outcomes Rule = iota + 1
	// Durability lets only a restore, or an announced loss of their keyspace or table, drop acknowledged writes.
	Durability
	// Atomicity requires that snapshots, dumps and restored tables have the bank's total, until its loss is announced,
	// and all transfers that were acknowledged since the last restore. No misuse of a transaction's parts commits half
	// of it. Histories between restores are strictly serializable.
	Atomicity
	// Revocation keeps revoked clients, deleted users, ended logins and destroyed nodes out, unless the operator was
	// told. It also keeps a client key within its grants.
	Revocation
	// Watches requires that each change arrives once and in order, or that an error says how to go on.
	Watches
	// Bystanders requires that healthy groups serve puts and transactions, that valid calls are not refused as invalid,
	// and that no node crashes. After the faults, no honest call fails beside readers, a hot key or abandoned locks. A
	// failing call violates it only after four attempts and the time of --patience.
	Bystanders
	// WayBack requires that printed steps lead to a clean doctor, and that the newest backup restores.
	WayBack
	// Leaks requires that memory, files, connections and disk use end within bounds, and that leases, locks and
	// deletions end. Session records are not checked.
	Leaks
	// AuditLogs requires that correct nodes have each ordered line once and alike, or mark the gap.
	AuditLogs
	// Margin takes tagma status at its word while no node lies. If it says that every group can lose k replicas, or
	// that the cluster survives a zone, those nodes may stop, and 32 puts in a row then take at most 10 s.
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

// Unmet is a failure that violates its rule only if it outlasts a [Patience].
type Unmet struct {
	error
	rule Rule
}

// Unmet returns an Unmet of the rule.
func (r Rule) Unmet(format string, args ...any) error { return Unmet{fmt.Errorf(format, args...), r} }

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
		if !async.Sleep(ctx, min(time.Duration(attempt)*250*time.Millisecond, 3*time.Second)) {
			return ctx.Err()
		}
		if attempt >= minAttempts && time.Since(began) > time.Duration(p) {
			if unmet, ok := errors.AsType[Unmet](err); ok {
				rule = unmet.rule
			}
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

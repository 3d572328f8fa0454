package conn

import (
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/session"
)

// Error is the error of a call. Package client documents it.
type Error = advice.Error

// The errors that an Error may wrap. Package client exports and documents them.
var (
	ErrNoSpace      = errors.New("no space")
	ErrQuota        = fmt.Errorf("%w: keyspace quota reached", ErrNoSpace)
	ErrTooLarge     = errors.New("operation too large")
	ErrDenied       = errors.New("permission denied")
	ErrTrustExpired = errors.New("the knowledge of the cluster's membership has expired")
	ErrRolledBack   = errors.New("the keyspace was recovered from an older state")
)

// ErrBlocked is within the Error of a call that the replicas have held back, as they do for a lock.
var ErrBlocked = errors.New("the operation was held back")

// ErrClosed ends a call that was not sent before its router was closed.
var ErrClosed = notDone("open another", "the client is closed")

// UnknownAdvice is the next step after an operation whose outcome is unknown.
const UnknownAdvice = "it may have taken effect or may still take effect, even after a later read, so retry only what is safe to run twice"

func unknown(cause string) *Error {
	return &Error{Outcome: session.OutcomeUnknown, Cause: cause, Next: UnknownAdvice}
}

func notDone(next, cause string) *Error {
	return &Error{Outcome: session.OutcomeNotDone, Cause: cause, Next: next}
}

// Denied returns an Error around ErrDenied. cause is a format.
func Denied(cause string, args ...any) *Error {
	return &Error{Outcome: session.OutcomeNotDone, Err: ErrDenied, Cause: "permission denied: " + fmt.Sprintf(cause, args...),
		Next: "ask the cluster's operators for access; see `tagma client ls` and `tagma help client add`"}
}

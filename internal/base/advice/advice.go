package advice

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tagma-db/tagma/internal/session"
)

// Error is a failure with its cause and the next step.
type Error struct {
	Outcome session.Outcome // OutcomeNotDone or OutcomeUnknown
	Cause   string
	Next    string
	Err     error // what the machine answered, a kv.Code, or what was wrong with a file; may be nil
}

// Error is cause and next step in one line.
func (e *Error) Error() string { return Join(e.Cause, e.Next) }

// Unwrap is Err.
func (e *Error) Unwrap() error { return e.Err }

// Refuse returns an Error for something that was not done. cause is a format that
// may wrap an error with %w.
func Refuse(next, cause string, args ...any) error {
	err := fmt.Errorf(cause, args...)
	return &Error{Outcome: session.OutcomeNotDone, Cause: err.Error(), Next: next, Err: errors.Unwrap(err)}
}

// Wrap returns an Error that explains err in other words. Its outcome is unknown if
// that of err is.
func Wrap(err error, next, cause string, args ...any) error {
	e := &Error{Outcome: session.OutcomeNotDone, Cause: fmt.Sprintf(cause, args...), Next: next, Err: err}
	if Unknown(err) {
		e.Outcome = session.OutcomeUnknown
	}
	return e
}

// Unknown reports whether err leaves the outcome of an operation open.
func Unknown(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Outcome == session.OutcomeUnknown
}

// UsageError is a command line that cannot be carried out as it stands. The command
// exits with code 2.
type UsageError struct{ Cause, Next string }

// Error is cause and next step in one line.
func (e *UsageError) Error() string { return Join(e.Cause, e.Next) }

// Usage returns a UsageError. cause is a format.
func Usage(next, cause string, args ...any) error {
	return &UsageError{fmt.Sprintf(cause, args...), next}
}

// Join puts a cause and its next step, if it has one, on one line.
func Join(cause, next string) string {
	if next == "" {
		return cause
	}
	return cause + "; " + next
}

// Split separates any error into its cause and its next step, which may be empty.
// The cause of a wrapped Error includes the text that was put before it.
func Split(err error) (cause, next string) {
	if u, ok := errors.AsType[*UsageError](err); ok {
		return u.Cause, u.Next
	}
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return err.Error(), ""
	}
	if cause, ok = strings.CutSuffix(err.Error(), Join("", e.Next)); !ok {
		cause = e.Cause
	}
	return cause, e.Next
}

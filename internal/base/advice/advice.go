package advice

import (
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/pbft"
)

// Error is a failure with its cause and the next step.
type Error struct {
	Outcome pbft.Outcome // OutcomeNotDone or OutcomeUnknown
	Cause   string
	Next    string
	Err     error // what the machine answered, a kv.Code, or what was wrong with a file; may be nil
}

// Error is cause and next step in one line.
func (e *Error) Error() string {
	if e.Next == "" {
		return e.Cause
	}
	return e.Cause + "; " + e.Next
}

// Unwrap is Err.
func (e *Error) Unwrap() error { return e.Err }

// Refuse returns an Error for something that was not done. cause is a format that
// may wrap an error with %w.
func Refuse(next, cause string, args ...any) error {
	err := fmt.Errorf(cause, args...)
	return &Error{Outcome: pbft.OutcomeNotDone, Cause: err.Error(), Next: next, Err: errors.Unwrap(err)}
}

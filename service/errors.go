package service

// Error is a refusal that reaches the caller, where [errors.Is] recognises it. Declare yours as constants:
//
//	const ErrEmpty = service.Error("the queue is empty")
//
// A call that fails with an Error has had no effect. A handler may wrap one, but only the Error's own
// text is sent. That text has at most 256 bytes and is replicated, so changing it needs a new version.
type Error string

// Error returns the text.
func (e Error) Error() string { return string(e) }

// The errors that the package itself returns to callers.
const (
	// ErrUnknownMethod means that no method or query of that name exists in the version in force.
	ErrUnknownMethod = Error("no such method or query in the service's current version")
	// ErrMalformed means that the request is not of the handler's type, or sets a field of a version
	// that is not in force yet.
	ErrMalformed = Error("the request is malformed, or has a field that the service's current version lacks")
	// ErrTooLarge means that the call has broken one of the limits in the package documentation.
	ErrTooLarge = Error("a key, value, event, result or transaction is too large")
	// ErrFailed means that the handler has panicked, or returned an error that is not an [Error].
	// The nodes log the cause with [log/slog]'s default logger, at most once a minute for each handler.
	// In sim.CheckWith, it fails the test.
	ErrFailed = Error("the handler failed; the nodes' logs have the cause")
)

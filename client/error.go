package client

import (
	"errors"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/kv"
)

// Error describes an operation that has no result: the cause, the next step, and
// whether it may have taken effect or may still take effect (see [Unknown]).
// Problems with the files of a client directory are Errors too. Its fields are:
//
//	Outcome Outcome // OutcomeNotDone or OutcomeUnknown
//	Cause   string  // what went wrong
//	Next    string  // what to do about it
//	Err     error   // the wrapped error, such as a kv.Code; may be nil
type Error = advice.Error

// Unknown reports whether err leaves the outcome of an operation open. Such an
// operation may have taken effect, or may still take effect, even after a read
// that did not see it and after newer writes. Retry it only if it is idempotent.
func Unknown(err error) bool { return advice.Unknown(err) }

// Refuse is an Error of outcome not done, about a file or a setting. cause is a
// format that may wrap an error with %w.
func Refuse(next, cause string, args ...any) error { return advice.Refuse(next, cause, args...) }

// ErrNoSpace is within the Error of an operation for which too many replicas have no
// room.
var ErrNoSpace = conn.ErrNoSpace

// codeNext is what to do about an operation that the store refused.
var codeNext = map[kv.Code]string{
	kv.CodeEmptyKey:        "give a key of 1 to 8192 bytes",
	kv.CodeKeyTooLarge:     "shorten the key to 8192 bytes",
	kv.CodeTooLarge:        "split the value into smaller parts, or see `tagma config set max-request-bytes`",
	kv.CodeTooManyOps:      "split the transaction, or see `tagma config set max-txn-ops`",
	kv.CodeDuplicateKey:    "change each key once in a branch",
	kv.CodeCompacted:       "read at a newer revision",
	kv.CodeFutureRevision:  "name a revision that exists",
	kv.CodeAnswerTooLarge:  "delete in smaller ranges, or do not ask for the previous pairs",
	kv.CodeTooManyKeys:     "delete in smaller ranges",
	kv.CodeTooManyRows:     "use fewer keys or shorter ranges in one operation",
	kv.CodeLeaseNotFound:   "see `tagma lease list`",
	kv.CodeNoUser:          "name a user with --user",
	kv.CodeNotLoggedIn:     "run `tagma user login NAME`",
	kv.CodeDenied:          "ask a user with the root role to grant the permission; see `tagma user get NAME`",
	kv.CodeTooManyLogins:   "log in once and keep the client open, or spread the hosts over more client keys; a new password ends all logins",
	kv.CodeAccessDisabled:  "no login is needed until `tagma auth enable`",
	kv.CodeUserNotFound:    "see `tagma user list`",
	kv.CodeRoleNotFound:    "see `tagma role list`",
	kv.CodeNoRoot:          "run `tagma user add root`",
	kv.CodeRootWithoutRole: "run `tagma user grant-role root root`",
	kv.CodeSplit:           "use the table, with --table or Client.Table, and not its keyspaces",
	kv.CodeForeignKey:      "use the table, or the client that Table.Route returns for this key",
	kv.CodeWrongShard:      "copy the table to a new one with `tagma dump` and `tagma load`",
	kv.CodeConflict:        "try again",
	kv.CodeTooManyLocks:    "try again, with fewer concurrent transactions",
	kv.CodeNotFlat:         "name each key, or stay within one route",
	kv.CodeNotInManifest:   "use Client.Transact",
	kv.CodeRepeatedPart:    "use Client.Transact",
	kv.CodePermanent:       "only the operators can lift that, with `tagma config set permanent`; if it is full, they can raise its quota",
	kv.CodeDeadline:        "check the clocks of this computer and of the nodes; see `tagma doctor`",
}

func refusedBy(code kv.Code) *Error {
	return &Error{Outcome: OutcomeNotDone, Cause: code.Error(), Next: codeNext[code], Err: code}
}

// ErrDenied is within the Error of an operation that the client's key may not perform:
// the key lacks a right, is confined to other keyspaces, was revoked, or was never added. Where a right
// is missing, the Error's next step is the command that grants it. The
// outcome is [Unknown] only for a write that was sent before the client found out, and that it cannot withdraw,
// as when the key has lost every right in the keyspace.
var ErrDenied = conn.ErrDenied

// ErrClosed is the Error of an operation that was not sent, because the client is closed.
var ErrClosed error = conn.ErrClosed

// ErrTrustExpired is within the Error of a client that has not confirmed the cluster's
// membership within Options.TrustAge.
var ErrTrustExpired = conn.ErrTrustExpired

// ErrRolledBack ends a watch when the keyspace's group or the cluster was recovered or restored
// with a possible loss of writes. Revisions may then be used again, so read the keys again before you watch.
var ErrRolledBack = conn.ErrRolledBack

// lacksSpace reports whether a quota or full disks have stopped an operation.
func lacksSpace(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return errors.Is(err, ErrNoSpace) || ok && e.Cause == control.DisksFull
}

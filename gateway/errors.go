package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// refusals are etcd's errors for what the store refuses.
var refusals = map[kv.Code]error{
	kv.CodeEmptyKey:       rpctypes.ErrGRPCEmptyKey,
	kv.CodeKeyTooLarge:    rpctypes.ErrGRPCRequestTooLarge,
	kv.CodeTooLarge:       rpctypes.ErrGRPCRequestTooLarge,
	kv.CodeTooManyOps:     rpctypes.ErrGRPCTooManyOps,
	kv.CodeDuplicateKey:   rpctypes.ErrGRPCDuplicateKey,
	kv.CodeCompacted:      rpctypes.ErrGRPCCompacted,
	kv.CodeFutureRevision: rpctypes.ErrGRPCFutureRev,
	kv.CodeLeaseNotFound:  rpctypes.ErrGRPCLeaseNotFound,
	kv.CodeLeaseExists:    rpctypes.ErrGRPCLeaseExist,
	kv.CodeTTLTooLarge:    rpctypes.ErrGRPCLeaseTTLTooLarge,
	kv.CodeKeyNotFound:    rpctypes.ErrGRPCKeyNotFound,

	kv.CodeNoUser:          rpctypes.ErrGRPCUserEmpty,
	kv.CodeNotLoggedIn:     rpctypes.ErrGRPCInvalidAuthToken, // the client gets another
	kv.CodeDenied:          rpctypes.ErrGRPCPermissionDenied,
	kv.CodeTooManyLogins:   rpctypes.ErrGRPCRequestTooManyRequests,
	kv.CodeLoginFailed:     rpctypes.ErrGRPCAuthFailed,
	kv.CodeAccessDisabled:  rpctypes.ErrGRPCAuthNotEnabled,
	kv.CodeUserExists:      rpctypes.ErrGRPCUserAlreadyExist,
	kv.CodeUserNotFound:    rpctypes.ErrGRPCUserNotFound,
	kv.CodeNoRole:          rpctypes.ErrGRPCRoleEmpty,
	kv.CodeRoleExists:      rpctypes.ErrGRPCRoleAlreadyExist,
	kv.CodeRoleNotFound:    rpctypes.ErrGRPCRoleNotFound,
	kv.CodeRoleNotGranted:  rpctypes.ErrGRPCRoleNotGranted,
	kv.CodeNotGranted:      rpctypes.ErrGRPCPermissionNotGranted,
	kv.CodeNoRoot:          rpctypes.ErrGRPCRootUserNotExist,
	kv.CodeRootWithoutRole: rpctypes.ErrGRPCRootRoleNotExist,
	kv.CodeNeedsRoot:       rpctypes.ErrGRPCInvalidAuthMgmt,
}

// withoutGrants replaces the next step of a denial of the gateway's client key. That repeats all rights
// of the key, and so names the keyspaces of other tenants, even to a caller who has not logged in.
func withoutGrants(err error) error {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || !errors.Is(err, client.ErrDenied) {
		return err
	}
	next := "the operators can grant that to the gateway's client key; see `tagma client ls` and `tagma help client add`"
	if client.Unknown(err) {
		next = "it may have taken effect, so retry only what is safe to run twice; " + next
	}
	return &client.Error{Outcome: e.Outcome, Cause: e.Cause, Next: next, Err: err}
}

// asStatus is what a client of etcd is told instead of err.
func asStatus(ctx context.Context, err error) error {
	var code kv.Code
	var e *client.Error
	err = withoutGrants(err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kv.CodeNoShard), errors.Is(err, kv.CodeSplit):
		return status.Error(codes.Unavailable, err.Error())
	case errors.Is(err, kv.CodeForeignKey):
		return status.Error(codes.InvalidArgument, err.Error())
	case errors.Is(err, kv.CodePermanent):
		return status.Error(codes.FailedPrecondition, err.Error())
	case errors.As(err, &code) && code != kv.CodeNoRight: // etcd's text would not name the missing right
		if told := refusals[code]; told != nil {
			return told
		}
		return status.Error(codes.ResourceExhausted, code.Error())
	case errors.Is(ctx.Err(), context.Canceled), errors.Is(err, context.Canceled):
		return rpctypes.ErrGRPCCanceled
	case !errors.As(err, &e):
		return err // a status already
	case errors.Is(err, client.ErrDenied) && !client.Unknown(err):
		return status.Error(codes.PermissionDenied, e.Error())
	case errors.Is(err, client.ErrNoTable):
		return status.Error(codes.NotFound, e.Error())
	case errors.Is(err, client.ErrOpenTable):
		return status.Error(codes.FailedPrecondition, e.Error())
	case errors.Is(err, client.ErrCrossRoute), errors.Is(err, client.ErrTableArgument), errors.Is(err, client.ErrDynamoDBTable):
		return status.Error(codes.InvalidArgument, e.Error())
	case errors.Is(err, client.ErrStreamHistory):
		return status.Error(codes.FailedPrecondition, e.Error())
	case errors.Is(err, client.ErrIncomplete), errors.Is(err, client.ErrRolledBack):
		return status.Error(codes.DataLoss, "tagma: "+e.Cause)
	case errors.Is(err, client.ErrNoSpace):
		return rpctypes.ErrGRPCNoSpace
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return rpctypes.ErrGRPCDeadlineExceeded
	case e.Outcome == client.OutcomeUnknown:
		return rpctypes.ErrGRPCTimeout
	}
	return status.Error(codes.Unavailable, e.Error()) // definitely not done
}

// refusal is an error that has a status of its own.
type refusal struct {
	code int
	text string
}

func (e *refusal) Error() string { return e.text }

func bad(format string, args ...any) error {
	return &refusal{http.StatusBadRequest, fmt.Sprintf(format, args...)}
}

var statuses = map[codes.Code]int{
	codes.InvalidArgument: http.StatusBadRequest, codes.FailedPrecondition: http.StatusConflict, codes.OutOfRange: http.StatusGone,
	codes.NotFound: http.StatusNotFound, codes.PermissionDenied: http.StatusForbidden, codes.Unauthenticated: http.StatusUnauthorized,
	codes.ResourceExhausted: http.StatusRequestEntityTooLarge, codes.DeadlineExceeded: http.StatusGatewayTimeout,
}

// txnStatuses are for what only a transaction across routes or keyspaces meets, and so never a
// client of etcd. Nothing was done.
var txnStatuses = []struct {
	err    error
	status int
}{
	{kv.CodeDeadline, http.StatusServiceUnavailable},
	{client.ErrConflict, http.StatusConflict},
	{kv.CodeNotFlat, http.StatusBadRequest},
	{kv.CodeLeasedKey, http.StatusBadRequest},
}

// status is the HTTP status of an error that is not a refusal of the gateway's own.
func (x *v1) status(err error) int {
	if errors.Is(err, client.ErrStaleCursor) && !errors.Is(err, client.ErrTableArgument) {
		return http.StatusGone
	}
	for _, s := range txnStatuses {
		if errors.Is(err, s.err) {
			return s.status
		}
	}
	return cmp.Or(statuses[status.Code(x.told(err))], http.StatusServiceUnavailable)
}

// nextOver is what to do about a refusal over HTTP, where that is something else than on the
// command line.
var nextOver = map[kv.Code]string{
	kv.CodeNoUser:      "send Authorization: TOKEN, as POST /v3/auth/authenticate gives it",
	kv.CodeNotLoggedIn: "get another token from POST /v3/auth/authenticate",
	kv.CodeCompacted:   "read the keys, and watch from the revision after that of the answer",
}

// relistAdvice is the next step if a read or a watch has lost its position, and otherwise empty.
func relistAdvice(err error) string {
	switch {
	case errors.Is(err, client.ErrStaleCursor):
		return "discard the keys, read them again with GET /v1/range, and start a new watch with that answer's cursor"
	case errors.Is(err, kv.CodeCompacted), errors.Is(err, client.ErrRolledBack):
		return nextOver[kv.CodeCompacted]
	}
	return ""
}

// v1Error says what happened, whether anything was done, and what to do next.
type v1Error struct {
	Error   string `json:"error"`
	Next    string `json:"next"`
	Outcome string `json:"outcome"`
}

// fail answers with an error.
func (x *v1) fail(err error) {
	if lacksMemory(err) {
		x.w.Header().Set(limitKey, memoryLimit.String())
	}
	code, body := x.describe(err)
	tell(x.w, code, body)
}

func lacksMemory(err error) bool { return errors.Is(err, errNoMemory) && !client.Unknown(err) }

// describe returns the HTTP status and the body of an error.
func (x *v1) describe(err error) (int, v1Error) {
	if lacksMemory(err) {
		return http.StatusServiceUnavailable, v1Error{Error: memoryLimit.String(), Outcome: "not done", Next: "try again"}
	} else if errors.Is(err, errExcessive) {
		err = bad("%s", status.Convert(err).Message())
	} else if errors.Is(err, errAuthDisabled) {
		err = &refusal{http.StatusForbidden, authDisabledText}
	}
	var own *refusal
	if errors.As(err, &own) {
		return own.code, v1Error{Error: own.text, Outcome: "not done"}
	}
	outcome, next := "not done", ""
	if client.Unknown(err) {
		outcome = "unknown"
	}
	text := err.Error()
	var e *client.Error
	if errors.As(withoutGrants(err), &e) {
		text, next = e.Cause, e.Next
	}
	var refused kv.Code
	if errors.As(err, &refused) && nextOver[refused] != "" {
		next = nextOver[refused]
	}
	if errors.As(err, new(otherLoginError)) && nextOver[refused] != "" {
		next = "get a token from POST /v3/auth/authenticate at that keyspace's address, and send it in tokens"
	}
	return x.status(err), v1Error{Error: text, Outcome: outcome, Next: cmp.Or(relistAdvice(err), next)}
}

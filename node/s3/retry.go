package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/node/internal/series"
)

// timing has a bucket's waits.
type timing struct {
	pause time.Duration // before the first retry
	stall time.Duration // without progress, after which a request is given up
	lease time.Duration // without a renewal, after which a lock expires

	outage time.Duration // for which a begun backup waits for a store that does not answer
}

var defaultTiming = timing{pause: 50 * time.Millisecond, stall: 20 * time.Second, lease: 20 * time.Second, outage: 10 * time.Minute}

const (
	attempts  = 10 // of a request, with 13 s of pauses in all
	stallCost = 4  // attempts that a stalled one counts for
)

// errConflict answers a conditional put whose condition does not hold.
var errConflict = errors.New("the object has changed")

var errRangeIgnored = errors.New("the store ignores the requested range")

// errNoConditions is within the error for a conditional put that the store does not implement.
var errNoConditions = fmt.Errorf("no conditional puts: %w", series.ErrInaccessible)

func inaccessible(next, cause string, args ...any) error {
	return advice.Wrap(series.ErrInaccessible, next, cause, args...)
}

// unknown returns err as the error of a change that may have taken effect.
func unknown(err error, what string) error {
	cause, next := advice.Split(err)
	return &advice.Error{Outcome: session.OutcomeUnknown, Cause: what + ": " + cause, Next: next, Err: err}
}

// do makes a request, which an error describes as verb and the path of name. Any error but
// fs.ErrNotExist and errConflict ends the use of the bucket, so that nothing is decided
// on the assumption that an unreadable object is damaged.
func (b *bucket) do(verb, name string, request func() error) error {
	return b.conclude(verb, name, b.persist(request))
}

// conclude turns the error of a request's last attempt into that of do.
func (b *bucket) conclude(verb, name string, err error) error {
	if err == nil || errors.Is(err, errConflict) {
		return err
	} else if refusalIn(err).code == noSuchKey {
		return fs.ErrNotExist
	}
	return b.fail(b.explain(verb+" "+b.Path(name), err))
}

// fetch is do for a read of an object that exists. One such object must not end the use of the bucket,
// but stores have no common answer for it: one that finds a wrong checksum may send status 500, or break off
// the response. So if a read has failed for good, fetch asks for a listing and then reads once more.
// If only the read fails, the fault is the object's, and the result is a series.ReadError.
func (b *bucket) fetch(name string, request func() error) error {
	err := b.persist(request)
	if refusalIn(err).code == "InvalidObjectState" {
		return &series.ReadError{Reason: "is archived (InvalidObjectState)", Withheld: true}
	}
	if b.blameObject(err) != nil && b.answers() {
		err = request()
		if unreadable := b.blameObject(err); unreadable != nil {
			return unreadable
		}
	}
	return b.conclude("read", name, err)
}

func (b *bucket) answers() bool {
	_, err := b.listPage("", 1)
	return err == nil
}

// blameObject describes a failed read as the fault of its object. It returns nil if the cause lies elsewhere.
func (b *bucket) blameObject(err error) *series.ReadError {
	r := refusalIn(err)
	throttled := r.code == "SlowDown" || r.status == http.StatusTooManyRequests
	switch {
	case err == nil, b.ctx.Err() != nil, throttled, r.code == noSuchKey, errors.Is(err, errRangeIgnored), errors.As(err, new(*credentialError)):
		return nil
	case r.code != "":
		return &series.ReadError{Reason: fmt.Sprintf("cannot be read (the store answers %.60q, HTTP %d)", r.code, r.status), Withheld: !transient(err)}
	}
	return &series.ReadError{Reason: fmt.Sprintf("cannot be read (%.300v)", causeIn(err))}
}

// fail ends the use of the bucket, and returns the first reason for that.
func (b *bucket) fail(err error) error {
	b.cancel(err)
	if err = context.Cause(b.ctx); !errors.Is(err, series.ErrInaccessible) {
		return series.Interrupted(b.ctx, b.Path(""))
	}
	return err
}

// retry is used in place of the SDK's retries. Those cover neither a download that is cut short nor a step of several
// requests, and they would hide that an earlier attempt of a refused write may have taken effect.
func (t timing) retry(ctx context.Context, request func() error) error {
	for left, pause := attempts, time.Duration(0); ; {
		if !async.Sleep(ctx, pause) {
			return ctx.Err()
		}
		err, cost := request(), 1
		if source, ok := errors.AsType[*credentialError](err); errors.Is(err, errStalled) || (ok && source.timedOut()) {
			cost = stallCost
		}
		if left -= cost; err == nil || left <= 0 || !transient(err) {
			return err
		}
		pause = flow.Backoff(pause, t.pause, 64*t.pause)
	}
}

func transient(err error) bool {
	if source, ok := errors.AsType[*credentialError](err); ok {
		return source.transient()
	}
	switch r := refusalIn(err); r.code {
	case "":
		return !errors.Is(err, series.ErrInaccessible) && !errors.Is(err, errConflict) && !errors.Is(err, errTooLarge) && !untrusted(err)
	case "RequestTimeout", "SlowDown", "InternalError", "BadDigest", "IncompleteBody", "OperationAborted", "ConditionalRequestConflict":
		return true
	default:
		return r.status >= 500 && r.status != http.StatusNotImplemented ||
			r.status == http.StatusTooManyRequests || r.status == http.StatusRequestTimeout
	}
}

func untrusted(err error) bool {
	return errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, http.ErrSchemeMismatch)
}

// explain gives the code of a server's error without its message, which may repeat the request's headers.
func (b *bucket) explain(action string, err error) error {
	if source, ok := errors.AsType[*credentialError](err); ok {
		return source.explain()
	}
	server := b.host
	switch r := refusalIn(err); r.code {
	case "":
	case noSuchBucket:
		return inaccessible("create it, or check its name and AWS_ENDPOINT_URL", "bucket %q does not exist at %s", b.name, server)
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken":
		return inaccessible("check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, or the profile", "%s rejects the credentials (%s)", server, r.code)
	case accessDenied:
		return inaccessible("check them and the bucket's policy; if that demands server-side encryption, set TAGMA_S3_SSE", "%s does not allow these credentials to %s (%s)", server, action, r.code)
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "MovedPermanently", "InvalidRegion":
		return inaccessible("set AWS_REGION to that of the bucket", "%s rejects the region (%s)", server, r.code)
	case "PathStyleDomainForbidden", "SecondLevelDomainForbidden":
		return inaccessible(`set addressing_style = virtual below "s3 =" in AWS's profile`, "%s needs the bucket in the host name (%s)", server, r.code)
	case "RequestTimeTooSkewed":
		return inaccessible("correct this host's clock", "%s rejects the time (%s)", server, r.code)
	default:
		return inaccessible("check the store, and repeat the command", "cannot %s: %s answers %.60q (HTTP %d)", action, server, r.code, r.status)
	}
	if errors.Is(err, series.ErrInaccessible) {
		return err
	}
	next := "check AWS_ENDPOINT_URL and the network, and repeat the command"
	if untrusted(err) {
		next = "check AWS_ENDPOINT_URL, or name the server's CA with AWS_CA_BUNDLE"
	}
	return inaccessible(next, "cannot %s at %s: %.300v", action, server, causeIn(err))
}

package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/node/internal/series"
)

const (
	lockObject   = "LOCK"
	maxLockBytes = 4 << 10
)

// holder is the content of the lock.
type holder struct {
	Token     string `json:"token"`
	Renewals  int    `json:"renewals"` // gives each version another ETag
	Host      string `json:"host"`
	Namespace string `json:"namespace"` // of the PID, on Linux
	PID       int    `json:"pid"`
}

func newHolder() holder {
	h := holder{Token: rand.Text(), PID: os.Getpid()}
	h.Host, _ = os.Hostname() // without these, a lock only expires
	h.Namespace, _ = os.Readlink("/proc/self/ns/pid")
	return h
}

// outlives reports whether other was a process of this host that has ended.
func (h holder) outlives(other holder) bool {
	if h.Host == "" || other.Host != h.Host || other.Namespace != h.Namespace || other.PID <= 0 {
		return false
	}
	p, err := os.FindProcess(other.PID)
	return err == nil && errors.Is(cmp.Or(p.Signal(syscall.Signal(0)), p.Release()), os.ErrProcessDone)
}

// lockState is one version of the lock. The zero value is that of a missing lock.
type lockState struct {
	holder
	etag string
	age  time.Duration // by the store's clock
}

// lock is an object that is only ever replaced on the condition that it is unchanged. So if it has
// a holder's token, nobody else has held it since. Its expiry matters only for progress.
type lock struct {
	*bucket
	self    holder
	stop    context.CancelFunc
	renewer sync.WaitGroup

	bareETags bool                  // the store has matched an ETag only without its quotes
	unrenewed atomic.Pointer[error] // why the last renewal has failed; nil if it has not
}

func (b *bucket) acquire() (*lock, error) {
	l := &lock{bucket: b, self: newHolder()}
	if err := l.take(); err != nil {
		return nil, err
	}
	l.probe()
	ctx, stop := context.WithCancel(b.ctx)
	l.stop = stop
	l.renewer.Go(func() { l.renew(ctx) })
	return l, nil
}

// take watches another holder's lock until it is renewed, released or expired.
func (l *lock) take() error {
	var seen lockState
	for began, puts := time.Now(), 0; puts < attempts; {
		now, err := l.current()
		switch {
		case err != nil || now.Token == l.self.Token: // the reply to a put may be lost, so only reading tells
			return err
		case now.etag != "" && seen.etag != "" && now.etag != seen.etag:
			return advice.Refuse("repeat the command when it has ended", "cannot lock %s: another backup or prune is running there, as process %d on %.64q", l.Path(""), now.PID, now.Host)
		case now.etag == "" || max(now.age, time.Since(began)) > l.lease || l.self.outlives(now.holder):
			puts++
			err = l.do("write", lockObject, func() error { return l.replace(l.ctx, now, l.self) })
			if err != nil && !errors.Is(err, errConflict) {
				return err
			}
		default:
			async.Sleep(l.ctx, l.lease/40) // the next request reports an interruption
		}
		seen = now
	}
	return l.fail(inaccessible("use a store that supports conditional puts", "%s does not change although it was written %d times, so the store refuses or loses conditional puts", l.Path(lockObject), attempts))
}

// probe warns of a store on which the lock cannot work. It writes the lock that it holds, on a
// condition that is false. Other failures prove nothing, and the next request reports them.
func (l *lock) probe() {
	switch err := l.write(l.ctx, l.self, ifMatch(`"`+strings.Repeat("0", 32)+`"`)); {
	case err == nil:
		warn(l.ctx, "use a store that enforces them, or never run two commands on this series at once",
			"%s ignores the conditions of conditional puts, so the lock may admit a backup and a prune together", l.host)
	case errors.Is(err, errNoConditions):
		l.noteRenewal(err)
	}
}

func (l *lock) current() (s lockState, err error) {
	err = l.do("read", lockObject, func() (err error) {
		s, err = l.read(l.ctx)
		return err
	})
	return s, err
}

func (l *lock) read(ctx context.Context) (s lockState, _ error) {
	object, err := l.client.GetObject(ctx, &awss3.GetObjectInput{Bucket: &l.name, Key: l.key(lockObject)})
	if refusalIn(err).code == noSuchKey {
		return s, nil
	} else if err != nil {
		return s, err
	}
	raw, err := io.ReadAll(io.LimitReader(object.Body, maxLockBytes))
	_ = json.Unmarshal(raw, &s.holder) // any other content expires too
	if now, known := awsmiddleware.GetServerTime(object.ResultMetadata); known && object.LastModified != nil {
		s.age = now.Sub(*object.LastModified) - time.Second // both are rounded
	}
	s.etag = bareETag(object.ETag)
	l.noteVersion(object)
	return s, cmp.Or(err, object.Body.Close())
}

func bareETag(etag *string) string { return strings.Trim(aws.ToString(etag), `"`) }

// replace writes the lock on the condition that it is still old.
//
// HTTP puts an ETag in quotes, but some versions of Ceph's gateway compare If-Match with the stored
// ETag as it is, and so refuse every quoted one. If a put is refused although the lock has not
// changed, replace therefore repeats it without the quotes. That put is conditional too.
func (l *lock) replace(ctx context.Context, old lockState, h holder) error {
	if old.etag == "" {
		return l.write(ctx, h, ifAbsent)
	}
	if !l.bareETags {
		if err := l.write(ctx, h, ifMatch(`"`+old.etag+`"`)); !errors.Is(err, errConflict) {
			return err
		}
		if now, err := l.read(ctx); err != nil || now.etag != old.etag {
			return cmp.Or(err, errConflict)
		}
	}
	err := l.write(ctx, h, ifMatch(old.etag))
	l.bareETags = l.bareETags || err == nil
	return err
}

func (l *lock) write(ctx context.Context, h holder, c condition) error {
	raw, _ := json.Marshal(h) // it has only strings and numbers
	err := l.put(ctx, lockObject, io.NewSectionReader(bytes.NewReader(raw), 0, int64(len(raw))), c)
	if refusalIn(err).code == noSuchKey {
		return errConflict
	}
	return err
}

// renew keeps the lock from expiring. A failure does not end the command, because an upload may
// starve the renewals on a slow link. Confirm finds out if failures have cost the lock.
func (l *lock) renew(ctx context.Context) {
	for h, held := l.self, true; held && async.Sleep(ctx, l.lease/5); {
		h.Renewals++
		held = l.renewOnce(ctx, h)
	}
}

// renewOnce reports whether the lock may still be held.
func (l *lock) renewOnce(ctx context.Context, h holder) (held bool) {
	turn, cancel := context.WithTimeout(ctx, l.lease/2)
	defer cancel()
	held, failure := true, errStalled // that of the last attempt that had the time to fail
	err := l.retry(turn, func() error {
		now, err := l.read(turn)
		if held = err != nil || now.Token == h.Token; err == nil && held {
			err = l.replace(turn, now, h)
		}
		if err != nil && turn.Err() == nil {
			failure = err
		}
		return err
	})
	switch {
	case ctx.Err() != nil || !held:
	case err != nil:
		l.noteRenewal(failure)
	default:
		l.unrenewed.Store(nil)
	}
	return held
}

// noteRenewal records a failed renewal, and warns of the first in a row.
func (l *lock) noteRenewal(failure error) {
	if errors.Is(failure, errConflict) {
		failure = inaccessible("check that the store supports conditional puts", "the store refuses the conditional put of %s", l.Path(lockObject))
	}
	failure = l.explain("write "+l.Path(lockObject), failure)
	if l.unrenewed.Swap(&failure) == nil {
		cause, next := advice.Split(failure)
		if !errors.Is(failure, errNoConditions) {
			next = "this command goes on, and fails if another takes the lock"
		}
		warn(l.ctx, next, "cannot renew the lock of %s, which expires after %v: %s", l.Path(""), l.lease, cause)
	}
}

func (l *lock) Confirm() error {
	now, err := l.current()
	if err != nil {
		return err
	}
	return l.checkHolder(now)
}

// checkHolder fails unless a version of the lock is this command's.
func (l *lock) checkHolder(now lockState) error {
	if now.Token == l.self.Token {
		return nil
	}
	why := ""
	if failure := l.unrenewed.Load(); failure != nil {
		cause, _ := advice.Split(*failure)
		why = " (its renewal has failed: " + cause + ")"
	}
	return advice.Wrap(series.ErrLockLost, "repeat the command", "the lock of %s has expired or was removed%s, so another backup or prune may have run", l.Path(""), why)
}

// release also works after an interruption. If it fails, the lock expires.
func (l *lock) release() {
	l.stop()
	l.renewer.Wait()
	ctx, cancel := l.cleanup()
	defer cancel()
	_ = l.retry(ctx, func() error {
		if now, err := l.read(ctx); err != nil || now.Token != l.self.Token {
			return err
		}
		return l.remove(ctx, lockObject)
	})
}

// cleanup returns the context for requests that are worth a short try in any case.
func (b *bucket) cleanup() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(b.ctx), b.stall/4)
}

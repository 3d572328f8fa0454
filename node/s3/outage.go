package s3

import (
	"errors"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/node/internal/series"
)

// persist is retry that lets a begun backup outlast an outage of the whole store.
//
// A request is retried for only seconds, so that a wrong endpoint is reported soon. But a large backup would then
// lose hours of work to a restart of the store. So when its request has failed for good, it reads its lock:
//
//  1. If that works at once, the fault is the request's, and its error stands.
//  2. Otherwise it waits until the lock can be read. The lock may have expired meanwhile, and a prune may have
//     deleted the uploaded parts. So it repeats the request only if nobody else has held the lock.
func (b *bucket) persist(request func() error) error {
	failure, l := b.retry(b.ctx, request), b.backingUp.Load()
	if failure == nil || l == nil || !transient(failure) {
		return failure
	}
	for end, pause := time.Now().Add(b.outage), time.Duration(0); time.Now().Before(end) && async.Sleep(b.ctx, pause); {
		now, err := l.read(b.ctx)
		if err != nil && transient(err) {
			pause = flow.Backoff(pause, b.pause, 64*b.pause)
			continue
		}
		if err != nil || pause == 0 {
			break
		}
		if err := l.checkHolder(now); err != nil {
			cause, next := advice.Split(err)
			return b.fail(advice.Wrap(errors.Join(series.ErrLockLost, series.ErrInaccessible), next, "%s", cause))
		}
		return b.retry(b.ctx, request)
	}
	return failure
}

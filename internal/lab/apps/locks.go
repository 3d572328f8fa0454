package apps

import (
	"bytes"
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
)

const lockName = leasedPrefix + "lock"

// lockTurn is the time for which one caller holds the lock.
type lockTurn struct {
	model.Lease
	began    model.Moment
	created  int64       // the revision at which it has asked for the lock
	released atomic.Bool // it has begun to revoke its lease
}

// lockOrder requires that nobody gets the lock while the lease of its holder must still be alive.
type lockOrder struct {
	mu     sync.Mutex
	newest *lockTurn
}

// acquire also returns the start of the older of the turns that it has compared.
func (l *lockOrder) acquire(t *lockTurn) (since model.Moment, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	earlier := l.newest
	if earlier != nil && t.created < earlier.created { // the answer was late, and its successor has the lock already
		return min(t.began, earlier.began), t.CheckEnded()
	}
	l.newest = t
	if earlier == nil || earlier.released.Load() {
		return t.began, nil
	}
	return min(t.began, earlier.began), earlier.CheckEnded()
}

// locks requires that whoever gets a lock holds it alone, and for as long as the lease lives.
func (r *Run) locks() Step {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 3*CallTimeout)
		defer cancel()
		c := r.Shop.Keyspace()
		turn := &lockTurn{Lease: model.Lease{TTL: leaseSeconds * time.Second, Renewed: time.Now()}, began: model.Now()}
		lease, err := c.Grant(ctx, leaseSeconds)
		if err != nil {
			return err
		}
		held, err := c.Lock(ctx, lockName, lease.ID, nil, nil)
		if err != nil {
			return err
		}
		turn.created = held.Created
		if since, err := r.lockOrder.acquire(turn); err != nil && !r.Shop.Ledger.RolledBack(since) && !r.timeInDoubt(since) {
			return err
		}
		async.Sleep(ctx, rand.N(time.Second))
		holder, _, _, unread := c.Holder(ctx, lockName)
		turn.released.Store(true)
		_, err = c.Revoke(ctx, lease.ID)
		if err = cmp.Or(unread, err); err == nil && !bytes.Equal(holder.Key, held.Key) && !r.Shop.Ledger.RolledBack(turn.began) {
			return model.Durability.Violated("the lock of %q is held by %q", held.Key, holder.Key)
		}
		return err
	}
}

package wholesystem

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
)

// locks has two callers compete for one lock. Nobody may get it while the lease of its holder must still be alive.
type locks struct {
	*run

	mu     sync.Mutex
	holder *model.Lease // nil once the holder begins to revoke it
	newest int64        // the revision at which that holder has asked for the lock
}

func (r *run) startLocks(context.Context) (application, error) { return &locks{run: r}, nil }

func (l *locks) step(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	rival := make(chan error)
	go func() { rival <- l.hold(ctx) }()
	err := l.hold(ctx)
	return errors.Join(err, <-rival)
}

func (l *locks) hold(ctx context.Context) error {
	c, promise := l.shop.client, &model.Lease{TTL: 5 * time.Second, Renewed: time.Now()}
	lease, err := c.Grant(ctx, int64(promise.TTL/time.Second))
	if err != nil {
		return err
	}
	held, err := c.Lock(ctx, "lock", lease.ID, nil, nil)
	if l.history.Info("lock", "created", held.Created, "error", err); err != nil {
		return err
	}
	if err := l.acquire(held.Created, promise); err != nil {
		return err
	}
	launch.Sleep(ctx, rand.N(time.Second))
	l.release(promise)
	_, err = c.Revoke(ctx, lease.ID)
	return err
}

func (l *locks) acquire(created int64, promise *model.Lease) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if created < l.newest { // the answer was late, and its successor has the lock already
		return promise.CheckEnded()
	}
	earlier := l.holder
	if l.holder, l.newest = promise, created; earlier != nil {
		return earlier.CheckEnded()
	}
	return nil
}

func (l *locks) release(promise *model.Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holder == promise {
		l.holder = nil
	}
}

// verify fails until the lock is free.
func (l *locks) verify(ctx context.Context) error {
	holder, _, held, err := l.shop.client.Holder(ctx, "lock")
	if err == nil && held {
		return errors.New("the lock is still held by " + string(holder.Key))
	}
	return err
}

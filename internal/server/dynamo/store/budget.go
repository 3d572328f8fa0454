package store

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// The limits of a Budget, in bytes. The second has room for a write that replaces one of the costliest items with another.
const (
	sharedBudget = 96 << 20
	soleBudget   = 320 << 20
)

// Budget bounds the memory of a command that writes items. A decoded item can take 200 times its stored size, and the
// one that it replaces is known only once it is read. A gateway refuses what does not fit, but a command must finish.
// So steps run concurrently while they fit, and one that is refused runs again alone.
//
// The zero value is ready for concurrent use.
type Budget struct {
	running sync.RWMutex // a step that runs alone locks it for writing
	used    atomic.Int64
}

// Do runs a step, which must reserve from its context's memory.Meter and be safe to repeat after a refusal.
// If it does not fit even alone, the error is apierr.ErrBeyondMemory.
func (b *Budget) Do(ctx context.Context, step func(context.Context) error) error {
	err := b.run(ctx, b.running.RLocker(), sharedBudget, step)
	if apierr.LacksMemory(err) {
		err = b.run(ctx, &b.running, soleBudget, step)
	}
	return err
}

func (b *Budget) run(ctx context.Context, lock sync.Locker, limit int64, step func(context.Context) error) error {
	lock.Lock()
	defer lock.Unlock()
	ctx, release := withScope(memory.WithMeter(ctx, limitedMeter{&b.used, limit}))
	defer release()
	return step(ctx)
}

type limitedMeter struct {
	used  *atomic.Int64
	limit int64
}

// Reserve implements memory.Meter.
func (m limitedMeter) Reserve(bytes int) error {
	if m.used.Add(int64(bytes)) > m.limit && bytes > 0 {
		m.used.Add(-int64(bytes))
		return apierr.ErrBeyondMemory
	}
	return nil
}

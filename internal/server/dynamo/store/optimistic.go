package store

import (
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// A write that reads its items from a quorum takes twice as long as a plain put. But its commit compares their
// revisions, and so confirms what was read. The first attempt therefore reads from the nearest f+1 replicas, however far they lag:
//
//  1. If the attempt commits, the items were current at that moment. If its outcome is unknown, it must not be repeated.
//  2. Every other result may rest on an old item: a failed condition, a repeated token or a refusal for size as much as a conflict.
//     The write starts again at once, with quorum reads.
//  3. An item that has changed between two attempts is contended, or the near replicas lag. Further first attempts would waste
//     a commit each, so its writes begin with a quorum read for a while.
//
// For example, gateway A deletes a lock, and gateway B then takes it on the condition that it does not exist. B's replicas
// still have it, so the condition fails. B reads again from a quorum, and succeeds.

// tryOptimistically makes the first attempt, and reports whether that has decided the write. If not, it holds no memory.
func (c *commit) tryOptimistically(ctx context.Context, held *memory.Hold, end time.Time) (done bool, _ error) {
	if slices.ContainsFunc(c.items, func(it *item) bool { return it.guard.table.contended.has(it.row) }) {
		return false, nil
	}
	committed, err := c.writeFromNearReplicas(ctx, held)
	if committed || client.Unknown(err) {
		return true, err
	}
	// Once the request's time is over, an error that only says that nothing was done is the answer.
	if err != nil && time.Now().After(end) && !errors.Is(err, ErrRepeated) && Explain(err).Code == apierr.Throttling {
		return true, err
	}
	held.Release()
	return false, nil
}

func (c *commit) writeFromNearReplicas(ctx context.Context, held *memory.Hold) (committed bool, _ error) {
	if err := c.read(ctx, client.AnyAge, held); err != nil {
		return false, err
	}
	if writes := c.evaluate(); !writes {
		return false, nil
	}
	c.store.Pause(BeforeCommit)
	parts, err := c.parts(true, held)
	if err != nil {
		return false, err
	}
	committed, err = c.store.transact(ctx, parts...)
	if err == nil && !committed {
		c.store.Counts.Conflicts.Add(1)
		c.unexplained = true
		c.lost = true
		return false, ErrConflict
	}
	return committed, err
}

// renewIfToBlame follows a quorum read. If the first attempt has lost although its items were current, a fence is
// missing or outdated, and the next attempt would lose too.
func (c *commit) renewIfToBlame(ctx context.Context, end time.Time) error {
	if !c.unexplained {
		return nil
	}
	c.unexplained = false
	return async.Each(len(c.guards), readsAtOnce, func(i int) error { return c.store.renew(ctx, c.guards[i], end) })
}

const (
	contendedFor   = 10 * time.Second // after an item was last found changed
	contendedSlots = 64               // for each table
)

// contendedRows remembers the rows of a table that have lately changed under a write. A row displaces another
// in its slot, which only costs that one an attempt.
type contendedRows struct {
	mu    sync.Mutex
	slots [contendedSlots]contendedRow // by checksum
}

type contendedRow struct {
	checksum uint32
	until    time.Time
}

func (r *contendedRows) add(row []byte) {
	sum := crc32.ChecksumIEEE(row)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slots[sum%contendedSlots] = contendedRow{sum, time.Now().Add(contendedFor)}
}

func (r *contendedRows) has(row []byte) bool {
	sum := crc32.ChecksumIEEE(row)
	r.mu.Lock()
	defer r.mu.Unlock()
	slot := r.slots[sum%contendedSlots]
	return slot.checksum == sum && time.Now().Before(slot.until)
}

package storage

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
)

const (
	garbageInterval = 5 * time.Second
	maxGarbagePause = 10 * time.Minute // between two attempts that lack disk space
	burstShare      = 64               // a burst of deletes is over when an interval adds at most this part

	// Deleted rows are worth a merge of the whole store if they reach both of these.
	garbageShare    = 4 // part of the store
	minGarbageBytes = 4 << 20
)

// garbageCollector returns the space of deleted rows without further writes.
//
// Pebble merges when new flushes push old ones down. The tombstones of the last deletes therefore stay
// in the memtable or in small tables, above the large ones whose rows they hide. So after each burst
// of deletes, and after the store has opened, the collector estimates the hidden bytes, and merges
// all tombstones down if those are many. For example, deleting 100,000 rows of 10 kB leaves 3 MB of
// tombstones, which Pebble would never merge into the gigabyte below them.
//
// If a snapshot still needs the rows, Pebble removes them from the last level once it has closed.
type garbageCollector struct {
	deletes   atomic.Int64  // since the store opened
	unflushed atomic.Int64  // those since the last flush began
	due       chan struct{} // holds a value if rows were deleted since the last estimate
	cancel    context.CancelFunc
	ended     sync.WaitGroup
}

func (g *garbageCollector) start(r *PebbleRows) {
	ctx, cancel := context.WithCancel(context.Background())
	g.due, g.cancel = make(chan struct{}, 1), cancel
	g.ended.Go(func() {
		if err := g.run(ctx, r); ctx.Err() == nil {
			r.fail(err)
		}
	})
}

func (g *garbageCollector) stop() {
	if g.cancel != nil {
		g.cancel()
	}
	g.ended.Wait()
}

// deleted counts the deletes of a batch that has been committed.
func (g *garbageCollector) deleted(rows int64) {
	if rows == 0 {
		return
	}
	g.deletes.Add(rows)
	g.unflushed.Add(rows)
	select {
	case g.due <- struct{}{}:
	default:
	}
}

// run returns when the store closes or fails. It sets no timer while nothing is deleted.
func (g *garbageCollector) run(ctx context.Context, r *PebbleRows) error {
	var beforeBurst int64
	for pause := garbageInterval; r.Err() == nil; {
		before := g.deletes.Load()
		if !async.Sleep(ctx, pause) {
			return ctx.Err()
		}
		after := g.deletes.Load()
		if after-before > (after-beforeBurst)/burstShare {
			pause = garbageInterval
			continue
		}
		done, err := g.collect(ctx, r)
		if err != nil && !errors.Is(err, errNoRoom) {
			return err
		}
		if !done {
			pause = flow.Backoff(pause, garbageInterval, maxGarbagePause)
			continue
		}
		beforeBurst, pause = after, garbageInterval
		select {
		case <-g.due:
		case <-ctx.Done():
		case <-r.failed:
		}
	}
	return r.Err()
}

// collect merges the store if that is worth it. It is not done if Pebble has yet to read the statistics of some tables.
func (g *garbageCollector) collect(ctx context.Context, r *PebbleRows) (done bool, err error) {
	var size, entries, garbage int64
	done = true
	for _, t := range r.tables() {
		size += int64(t.Size)
		entries += int64(t.TableStats.NumEntries)
		garbage += int64(t.TableStats.PointDeletionsBytesEstimate + t.TableStats.RangeDeletionsBytesEstimate)
		done = done && t.TableStats.NumEntries > 0
	}
	worth := func(bytes int64) bool { return min(bytes, size) >= max(size/garbageShare, minGarbageBytes) }
	if !done || !worth(garbage+g.unflushed.Load()*(size/max(entries, 1))) {
		return done, nil
	}
	if !worth(garbage) { // the unflushed deletes may be of small rows, which only their table's statistics tell
		_, err = r.Flush()
		return false, err
	}
	m := rangeMerge{r: r, from: []byte{ownPrefix}, to: []byte{endPrefix}, liveBytes: max(size-garbage, 0), margin: compactionMargin}
	err = m.run(ctx)
	return err == nil, err
}

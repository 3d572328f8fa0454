package storage

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// compaction is the background work that a defragmentation asks of Pebble.
type compaction struct {
	started atomic.Uint64
	running atomic.Bool
	starved atomic.Bool        // see rowstore.SpaceReporter
	cancel  context.CancelFunc // nil before the first
	ended   sync.WaitGroup
}

func (c *compaction) stop() {
	if c.cancel != nil {
		c.cancel()
	}
	c.ended.Wait()
}

// Defragmentations counts the times that the store was asked to return disk space.
// When it rises, the owner of the WAL should call Log.Shrink.
func (r *PebbleRows) Defragmentations() uint64 { return r.compaction.started.Load() }

// spanBounds returns two of Pebble's keys that enclose a rowstore.Span and are not rows.
func (b backend) spanBounds(prefix []byte) (lo, hi []byte) {
	lo = slices.Concat([]byte{rowPrefix}, prefix)
	return lo, slices.Concat(lo, []byte{0xff})
}

// DiskBytes implements rowstore.Compactor.
func (b backend) DiskBytes(prefix []byte) int64 {
	size, err := b.bytesBetween(b.spanBounds(prefix))
	b.check(err)
	return size
}

// StartSegment implements rowstore.Compactor.
func (b backend) StartSegment() {
	b.writing.Lock()
	defer b.writing.Unlock()
	b.check(b.roll())
}

// Compacting implements rowstore.Compactor.
func (b backend) Compacting() bool { return b.compaction.running.Load() }

// LackedSpace implements rowstore.SpaceReporter.
func (b backend) LackedSpace() bool { return b.compaction.starved.Load() }

// Compact implements rowstore.Compactor.
func (b backend) Compact(spans ...rowstore.Span) {
	c := &b.compaction
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	c.started.Add(1)
	c.starved.Store(false)
	c.running.Store(true)
	c.ended.Go(func() {
		defer c.running.Store(false)
		defer cancel()
		for _, span := range spans {
			if err := b.compactSpan(ctx, span); err != nil {
				if ctx.Err() == nil {
					b.fail(err)
				}
				return
			}
		}
	})
}

func (b backend) compactSpan(ctx context.Context, span rowstore.Span) error {
	if _, err := b.Flush(); err != nil { // it frees tree files, even if no merge fits
		return err
	}
	lo, hi := b.spanBounds(span.Prefix)
	m := rangeMerge{r: b.PebbleRows, from: lo, to: hi, liveBytes: span.LiveBytes, margin: lastBytes, thorough: true}
	if err := m.run(ctx); !errors.Is(err, errNoRoom) {
		return err
	}
	b.compaction.starved.Store(true)
	return nil
}

// Shrink makes the next Cut start a small segment and delete the spare ones. The log
// returns to full-size segments once that one is full.
func (l *Log) Shrink() { l.shrink.Store(true) }

func (l *Log) removeSpares() (err error) {
	for _, number := range l.spares {
		err = errors.Join(err, l.o.FS.Remove(l.path(spareName, number)))
	}
	l.spares = nil
	return err
}

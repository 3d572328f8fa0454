package storage

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// compaction is the background work that a defragmentation asks of Pebble.
type compaction struct {
	started atomic.Uint64
	running atomic.Bool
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
	size, err := b.db.EstimateDiskUsage(b.spanBounds(prefix))
	b.check(err)
	return int64(size)
}

// StartSegment implements rowstore.Compactor.
func (b backend) StartSegment() {
	b.writing.Lock()
	defer b.writing.Unlock()
	b.check(b.roll())
}

// Compacting implements rowstore.Compactor.
func (b backend) Compacting() bool { return b.compaction.running.Load() }

// Compact implements rowstore.Compactor.
func (b backend) Compact(spans ...rowstore.Span) {
	c := &b.compaction
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	c.started.Add(1)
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
	// Pebble rewrites a table of the last level only if newer keys overlap it.
	lo, hi := b.spanBounds(span.Prefix)
	if err := errors.Join(b.db.Delete(lo, pebble.NoSync), b.db.Delete(hi, pebble.NoSync)); err != nil {
		return err
	}
	if _, err := b.Flush(); err != nil {
		return err
	}
	disk, err := b.PebbleRows.fsys.GetDiskUsage(b.PebbleRows.dir)
	if err != nil && !errors.Is(err, vfs.ErrUnsupported) {
		return err
	}
	// One compaction is the most thorough, but needs room for a second copy of the live rows.
	need := min(span.LiveBytes, b.DiskBytes(span.Prefix))
	leaves := int64(disk.AvailBytes) - need - need/4
	if disk.TotalBytes > 0 && leaves < lastBytes {
		b.guard.skipped.Add(1)
		return nil
	}
	fitting, abandon := context.WithCancel(ctx)
	defer abandon()
	b.guard.setDefragmentation(uint64(max(leaves, lastBytes)), abandon)
	defer b.guard.setDefragmentation(compactionMargin, nil)
	if err := b.db.Compact(fitting, lo, hi, false); !errors.Is(err, context.Canceled) {
		return err
	}
	return ctx.Err()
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

package storage

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
)

const (
	// maxRangeBytes bounds the tables of one range. Under writes, each range first merges the
	// newest flushes into the base level, so smaller ranges would mostly repeat that work.
	maxRangeBytes = baseLevelBytes
	rangeShare    = 4 // a range takes at most this part of the free space
)

// rangeMerge frees the space of the deleted rows between two of Pebble's keys.
//
// A merge frees its input only after it has written all its output, and no other merge can use
// its tables meanwhile. One merge of a large keyspace would need room for a second copy, and would
// hold up flushes for hours. So the work is cut into ranges that end where tables end. Each range is
// merged into the last level before the next is chosen, and Pebble's own merges go first in between.
// For example, 100 GiB take 200 ranges, or about 400 if only 1 GiB is free.
//
// Every merge is atomic and changes no row, so a crash only leaves the later ranges as they were.
type rangeMerge struct {
	r         *PebbleRows
	from, to  []byte // the keys that are left; neither is a row
	liveBytes int64  // roughly what the merges of all ranges have to keep
	margin    int64  // free bytes that a range must be expected to leave

	// thorough also rewrites the tables of the last level that no newer key overlaps. They
	// have deleted rows if a snapshot still needed those when the table was written.
	thorough bool
}

// errNoRoom ends a rangeMerge. It is no failure of the store.
var errNoRoom = errors.New("storage: no disk space for a merge")

func (m *rangeMerge) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-m.r.failed: // Pebble tries for ever
			cancel()
		case <-ctx.Done():
		}
	}()
	for bytes.Compare(m.from, m.to) < 0 {
		if err := m.step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// step merges the next range.
func (m *rangeMerge) step(ctx context.Context) error {
	r := m.r
	select {
	case r.guard.rangeSlot <- struct{}{}:
		defer func() { <-r.guard.rangeSlot }()
	case <-ctx.Done():
		return ctx.Err()
	}
	end, leaves, err := m.fitRange(ctx)
	if err != nil {
		return err
	}
	if m.thorough {
		if err := errors.Join(r.db.Delete(m.from, pebble.NoSync), r.db.Delete(end, pebble.NoSync)); err != nil {
			return err
		}
	}
	if _, err := r.Flush(); err != nil {
		return err
	}
	fitting, abandon := context.WithCancelCause(ctx)
	defer abandon(nil)
	r.guard.setDefragmentation(uint64(leaves), func() { abandon(errNoRoom) })
	defer r.guard.setDefragmentation(compactionMargin, nil)
	err = r.db.Compact(fitting, m.from, end, false)
	if fitting.Err() != nil {
		return context.Cause(fitting)
	}
	m.from = end
	return err
}

// fitRange returns the end of the next range, and the free bytes that its merge should leave. If
// those are too few, it waits for a while for Pebble to delete the input of earlier merges.
func (m *rangeMerge) fitRange(ctx context.Context) (end []byte, leaves int64, err error) {
	for pause := time.Duration(0); ctx.Err() == nil; {
		tables := m.r.db.Metrics().Table // before the free space, so that no deletion is missed by both
		free, err := m.r.freeBytes()
		if err != nil {
			return nil, 0, err
		}
		end, err := m.cut(min((free-m.margin)/rangeShare, maxRangeBytes))
		if err != nil {
			return nil, 0, err
		}
		size, err := m.r.bytesBetween(m.from, end)
		need := min(m.liveBytes, size)
		if leaves := free - need - need/4; err != nil || leaves >= m.margin {
			return end, leaves, err
		}
		if tables.ObsoleteSize+tables.ZombieSize == 0 || pause == maxCompactionPause {
			m.r.guard.skipped.Add(1)
			return nil, 0, errNoRoom
		}
		pause = flow.Backoff(pause, time.Millisecond, maxCompactionPause)
		async.Sleep(ctx, pause)
	}
	return nil, 0, ctx.Err()
}

// cut returns the end of a range with about size bytes of tables, and with one table at least.
func (m *rangeMerge) cut(size int64) ([]byte, error) {
	levels, err := m.r.db.SSTables(pebble.WithKeyRangeFilter(m.from, m.to))
	if err != nil {
		return nil, err
	}
	tables := slices.Concat(levels...)
	slices.SortFunc(tables, func(x, y pebble.SSTableInfo) int { return bytes.Compare(x.Largest.UserKey, y.Largest.UserKey) })
	last := m.to
	for _, t := range tables {
		size -= int64(t.Size)
		if size <= 0 && bytes.Compare(t.Largest.UserKey, m.from) > 0 {
			last = t.Largest.UserKey
			break
		}
	}
	for _, t := range levels[len(levels)-1] { // a table that two ranges share would be rewritten twice
		if bytes.Compare(t.Smallest.UserKey, last) <= 0 && bytes.Compare(last, t.Largest.UserKey) < 0 {
			last = t.Largest.UserKey
		}
	}
	// A thorough merge deletes the bounds of its range. A machine may use any key, but cannot guess 128 random bits.
	end := slices.Concat(last, []byte{0}, []byte(rand.Text()))
	if bytes.Compare(end, m.to) > 0 {
		return m.to, nil
	}
	return end, nil
}

// freeBytes returns the free space of the store's disk. One that does not tell counts as unlimited.
func (r *PebbleRows) freeBytes() (int64, error) {
	disk, err := r.fsys.GetDiskUsage(r.dir)
	if err != nil && !errors.Is(err, vfs.ErrUnsupported) {
		return 0, err
	}
	if disk.TotalBytes == 0 {
		return math.MaxInt64, nil
	}
	return int64(min(disk.AvailBytes, math.MaxInt64)), nil
}

package storage

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/flow"
)

const (
	// compactionMargin is the free space that a compaction must leave. The node stops at lastBytes,
	// and may start a segment of its WAL and save a checkpoint before the output is deleted.
	compactionMargin = 2 * lastBytes
	spaceCheckBytes  = 1 << 20 // that compactions write between two checks of the free space

	minCompactionPause, maxCompactionPause = time.Second, 30 * time.Second

	// stallSublevels is the number of unmerged flushes at which further ones wait for a merge.
	stallSublevels  = 200
	stallCheckEvery = 8 // flushes
)

// compactionGuard cancels Pebble's compactions in two cases. When the store closes, Pebble would wait
// for them, which takes many seconds in a large store. And a compaction writes all its output before it
// frees its input, so it could fill the disk and stop the node. Only an attempt shows whether the output fits.
type compactionGuard struct {
	closing   chan struct{}
	close     func()        // closes closing, once
	skipped   atomic.Uint64 // see rowstore.Upkeep.SkippedMerges
	starved   atomic.Bool   // merges are behind for lack of space
	flushes   atomic.Uint64
	unchecked atomic.Int64  // bytes that compactions have written since the last check of the free space
	rangeSlot chan struct{} // holds a value during a step of a rangeMerge, which owns margin and abandon

	mu      sync.Mutex
	pause   time.Duration // after the last cancellation for lack of space
	retryAt time.Time     // when that pause ends
	wroteAt time.Time     // when a compaction last asked to write more
	margin  uint64        // free bytes that a compaction must leave
	abandon func()        // ends the defragmentation that is running; nil: none is
}

func newCompactionGuard() *compactionGuard {
	closing := make(chan struct{})
	return &compactionGuard{closing: closing, close: sync.OnceFunc(func() { close(closing) }), margin: compactionMargin,
		rangeSlot: make(chan struct{}, 1)}
}

// awaitMerges holds a flush back while merges are far behind, in Pebble's place. If they lack space
// it does not: only deletes can free some, and those need flushes. Reads get slower meanwhile.
func (r *PebbleRows) awaitMerges() {
	g := r.guard
	if g.flushes.Add(1)%stallCheckEvery != 0 {
		return
	}
	for pause := time.Duration(0); r.Err() == nil && !g.closed(); <-time.After(pause) {
		unmerged := r.db.Metrics().Levels[0].Sublevels
		if unmerged < stallSublevels/2 && !g.pausing() {
			g.starved.Store(false)
		}
		if unmerged < stallSublevels || g.starved.Load() {
			return
		}
		pause = flow.Backoff(pause, time.Millisecond, 100*time.Millisecond)
	}
}

// pausing reports whether a cancelled compaction has yet to be tried again.
func (g *compactionGuard) pausing() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Now().Before(g.retryAt)
}

// setDefragmentation lets compactions leave only the free bytes that a defragmentation expects to
// leave, if that is less than usual. Pebble may rewrite far more than its rows, so abandon is called beyond that.
func (g *compactionGuard) setDefragmentation(leaves uint64, abandon func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.margin, g.abandon = min(leaves, compactionMargin), abandon
}

func (g *compactionGuard) defragmenting() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.abandon != nil
}

func (g *compactionGuard) closed() bool {
	select {
	case <-g.closing:
		return true
	default:
		return false
	}
}

// allows reports whether a compaction may write more to a disk. Pebble repeats a cancelled one at once,
// so this first waits for the end of a pause that doubles with each cancellation, until the store is idle.
func (g *compactionGuard) allows(fsys FS, dir string) bool {
	if !g.awaitRetry() {
		return false
	}
	g.mu.Lock()
	if min(time.Since(g.retryAt), time.Since(g.wroteAt)) > maxCompactionPause {
		g.pause = 0
	}
	g.wroteAt = time.Now()
	margin := g.margin
	g.mu.Unlock()
	if disk, err := fsys.GetDiskUsage(dir); err != nil || disk.TotalBytes == 0 || disk.AvailBytes >= margin {
		return true
	}
	g.backOff()
	return false
}

// awaitRetry reports false if the store closes before the pause ends.
func (g *compactionGuard) awaitRetry() bool {
	g.mu.Lock()
	wait := time.Until(g.retryAt)
	g.mu.Unlock()
	if wait > 0 {
		select {
		case <-g.closing:
			return false
		case <-time.After(wait):
		}
	}
	return true
}

func (g *compactionGuard) backOff() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.skipped.Add(1)
	g.starved.Store(true)
	g.pause = flow.Backoff(g.pause, minCompactionPause, maxCompactionPause)
	g.retryAt = time.Now().Add(g.pause)
	if g.abandon != nil {
		g.abandon()
	}
}

// SkippedMerges implements rowstore.Upkeep.
func (b backend) SkippedMerges() uint64 { return b.guard.skipped.Load() }

// SpareBytes implements rowstore.Bounded. It leaves half of what the node can still write to others.
func (b backend) SpareBytes() (bytes int64, known bool) {
	disk, err := b.PebbleRows.fsys.GetDiskUsage(b.PebbleRows.dir)
	return int64(max(disk.AvailBytes, lastBytes)-lastBytes) / 2, err == nil && disk.TotalBytes > 0
}

// compactionFile is a table that a compaction writes.
type compactionFile struct {
	vfs.File
	r         *PebbleRows
	cancelled bool
}

// Write implements vfs.File.
func (f *compactionFile) Write(p []byte) (int, error) {
	if g := f.r.guard; !f.cancelled && g.unchecked.Add(int64(len(p))) >= spaceCheckBytes {
		g.unchecked.Store(0)
		f.cancelled = !g.allows(f.r.fsys, f.r.dir)
	}
	if f.cancelled || f.r.guard.closed() {
		return 0, pebble.ErrCancelledCompaction
	}
	return f.File.Write(p)
}

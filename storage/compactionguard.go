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
	spaceCheckBytes  = 1 << 20 // that a table grows between two checks of the free space

	minCompactionPause, maxCompactionPause = time.Second, 30 * time.Second

	// stallSublevels is the number of unmerged flushes at which Pebble blocks all writes.
	stallSublevels = 200
)

// compactionGuard cancels Pebble's compactions in two cases. When the store closes, Pebble would wait
// for them, which takes many seconds in a large store. And a compaction writes all its output before it
// frees its input, so it could fill the disk and stop the node. Only an attempt shows whether the output fits.
type compactionGuard struct {
	closing chan struct{}
	close   func()        // closes closing, once
	skipped atomic.Uint64 // see rowstore.Upkeep.SkippedMerges

	mu      sync.Mutex
	db      *pebble.DB    // nil until the store is open
	pause   time.Duration // after the last cancellation for lack of space
	retryAt time.Time     // when that pause ends
	wroteAt time.Time     // when a compaction last asked to write more
	margin  uint64        // free bytes that a compaction must leave
	abandon func()        // ends the defragmentation that is running; nil: none is
}

func newCompactionGuard() *compactionGuard {
	closing := make(chan struct{})
	return &compactionGuard{closing: closing, close: sync.OnceFunc(func() { close(closing) }), margin: compactionMargin}
}

func (g *compactionGuard) opened(db *pebble.DB) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.db = db
}

// setDefragmentation lets compactions leave only the free bytes that a defragmentation expects to
// leave, if that is less than usual. Pebble may rewrite far more than its rows, so abandon is called beyond that.
func (g *compactionGuard) setDefragmentation(leaves uint64, abandon func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.margin, g.abandon = min(leaves, compactionMargin), abandon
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
	db, margin := g.db, g.margin
	g.mu.Unlock()
	if disk, err := fsys.GetDiskUsage(dir); err != nil || disk.TotalBytes == 0 || disk.AvailBytes >= margin {
		return true
	}
	if db != nil && db.Metrics().Levels[0].Sublevels >= stallSublevels/2 {
		return true // a node that stops says why, and one whose writes block would only hang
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
	g.pause = flow.Backoff(g.pause, minCompactionPause, maxCompactionPause)
	g.retryAt = time.Now().Add(g.pause)
	if g.abandon != nil {
		g.abandon()
	}
}

// SkippedMerges implements rowstore.Upkeep.
func (b backend) SkippedMerges() uint64 { return b.guard.skipped.Load() }

// compactionFile is a table that a compaction writes.
type compactionFile struct {
	vfs.File
	r         *PebbleRows
	unchecked int // bytes since the last check of the free space
	cancelled bool
}

// Write implements vfs.File.
func (f *compactionFile) Write(p []byte) (int, error) {
	if f.unchecked += len(p); f.unchecked >= spaceCheckBytes && !f.cancelled {
		f.unchecked, f.cancelled = 0, !f.r.guard.allows(f.r.fsys, f.r.dir)
	}
	if f.cancelled || f.r.guard.closed() {
		return 0, pebble.ErrCancelledCompaction
	}
	return f.File.Write(p)
}

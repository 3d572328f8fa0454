package storage

import (
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// mergeCheckInterval is also the shortest wait of an optional merge. In that time, the
	// snapshot that still sees the deleted rows is normally closed.
	mergeCheckInterval = 100 * time.Millisecond
	mergeRestFactor    = 50 // the rest after a merge, relative to its duration
	maxMergeRest       = 30 * time.Second
	ampleDiskBytes     = 4 << 30       // with less free space, no merge waits
	ampleShare         = fullShare / 2 // nor with less than one part of so many, well before a Room is full

	coresPerExtraMerge = 4
	maxStoreMerges     = 4  // storeFiles has descriptors for their output
	backlogSublevels   = 32 // unmerged flushes for each extra merge
)

// extraMerges counts the merges of the process beyond the first of each store.
var extraMerges atomic.Int64

// maxExtraMerges is at least 1, so that flushes can be merged during a long merge on any host.
func maxExtraMerges() int { return max(1, runtime.GOMAXPROCS(0)/coresPerExtraMerge) }

// scheduleMerges sets the options that decide when merges run.
func (r *PebbleRows) scheduleMerges(options *pebble.Options) {
	options.CompactionConcurrencyRange = func() (lower, upper int) { return 1, min(1+maxExtraMerges(), maxStoreMerges) }
	options.Experimental.L0CompactionConcurrency = backlogSublevels
	options.Experimental.CompactionScheduler = newMergePacer(r.needsSpace, func() bool { return r.guard.starved.Load() })
}

// mergePacer is a pebble.CompactionScheduler. It runs one merge at a time, and more if Pebble has a
// backlog and the process has cores to spare. It spaces out the optional merges, which only free disk
// space. Pebble would start one after each batch of deletes, and mostly rewrite rows that the next batch deletes.
type mergePacer struct {
	urgent  func() bool // reports whether disk space must be freed now
	starved func() bool // reports whether merges lack disk space, for which two would compete
	db      pebble.DBForCompaction
	stopped chan struct{}
	ended   chan struct{} // holds a value if a merge has ended since awaitMerge last looked

	granting sync.Mutex // held by the goroutine that calls db

	mu       sync.Mutex
	running  int // all but one of them count in extraMerges
	restedAt time.Time
}

func newMergePacer(urgent, starved func() bool) *mergePacer {
	return &mergePacer{urgent: urgent, starved: starved, stopped: make(chan struct{}), ended: make(chan struct{}, 1)}
}

// Register implements pebble.CompactionScheduler.
func (p *mergePacer) Register(_ int, db pebble.DBForCompaction) { p.db = db }

// Unregister implements pebble.CompactionScheduler.
func (p *mergePacer) Unregister() {
	close(p.stopped)
	p.granting.Lock()
	defer p.granting.Unlock()
	p.db = nil
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler.
func (p *mergePacer) UpdateGetAllowedWithoutPermission() {}

// TrySchedule implements pebble.CompactionScheduler. Pebble holds its lock, so only another
// goroutine can ask what kind of merge is waiting.
func (p *mergePacer) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	go p.grantAll()
	return false, nil
}

// grantAll starts merges until none is waiting.
func (p *mergePacer) grantAll() {
	p.granting.Lock()
	defer p.granting.Unlock()
	for p.db != nil && p.awaitMerge() {
		if !p.start(mergeGrant{p, time.Now()}) {
			p.release()
			return
		}
	}
}

// start starts the waiting merge, and reports whether there was one.
//
// Pebble 2.1 keeps a manual merge as the waiting one even after its caller has cancelled it, and panics when
// that is granted. No scheduler can exclude this race. By then Pebble has only dropped the merge, so
// the grant can go to the next.
func (p *mergePacer) start(grant mergeGrant) (started bool) {
	defer func() {
		cause := recover()
		if err, ok := cause.(error); ok && strings.HasPrefix(err.Error(), "did not find manual compaction") {
			started = p.start(grant)
		} else if cause != nil {
			panic(cause)
		}
	}()
	return p.db.Schedule(grant)
}

// awaitMerge returns true once it has admitted a merge, and false if there is none.
func (p *mergePacer) awaitMerge() bool {
	for waited := false; ; {
		waiting, merge := p.db.GetWaitingCompaction()
		if !waiting || p.admit(merge.Optional, waited) {
			return waiting
		}
		select {
		case <-p.ended:
		case <-time.After(mergeCheckInterval):
			waited = true
		case <-p.stopped:
			return false
		}
	}
}

// admit counts a merge as running, if it may start now.
func (p *mergePacer) admit(optional, waited bool) bool {
	paced, allowed := optional && !p.urgent(), p.db.GetAllowedWithoutPermission()
	p.mu.Lock()
	defer p.mu.Unlock()
	if paced && (!waited || time.Now().Before(p.restedAt)) {
		return false
	}
	if p.running > 0 {
		if optional || p.running >= allowed || p.starved() {
			return false
		}
		if extraMerges.Add(1) > int64(maxExtraMerges()) {
			extraMerges.Add(-1)
			return false
		}
	}
	p.running++
	return true
}

// release undoes admit.
func (p *mergePacer) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running--
	if p.running > 0 {
		extraMerges.Add(-1)
	}
	select {
	case p.ended <- struct{}{}:
	default:
	}
}

// mergeGrant is the pebble.CompactionGrantHandle of one merge.
type mergeGrant struct {
	pacer *mergePacer
	began time.Time
}

func (mergeGrant) Started()                                          {}
func (mergeGrant) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (mergeGrant) CumulativeStats(pebble.CompactionGrantHandleStats) {}

func (g mergeGrant) Done() {
	p := g.pacer
	p.mu.Lock()
	p.restedAt = time.Now().Add(min(mergeRestFactor*time.Since(g.began), maxMergeRest))
	p.mu.Unlock()
	p.release()
}

// needsSpace reports whether the disk is getting full or a defragmentation is running, whose
// merges would queue behind an optional one.
func (r *PebbleRows) needsSpace() bool {
	disk, err := r.fsys.GetDiskUsage(r.dir)
	return err != nil || disk.AvailBytes < max(ampleDiskBytes, disk.TotalBytes/ampleShare) || r.guard.defragmenting()
}

package storage

import (
	"strings"
	"sync"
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
)

// mergePacer is a pebble.CompactionScheduler that runs one merge at a time, and spaces out the optional
// ones, which only free disk space. Pebble would start one after each batch of deletes, and
// mostly rewrite rows that the next batch deletes.
type mergePacer struct {
	urgent  func() bool // reports whether disk space must be freed now
	db      pebble.DBForCompaction
	stopped chan struct{}

	granting sync.Mutex // held by the goroutine that calls db
	restedAt time.Time
}

func newMergePacer(urgent func() bool) *mergePacer {
	return &mergePacer{urgent: urgent, stopped: make(chan struct{})}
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

// grantAll runs merges until none is waiting.
func (p *mergePacer) grantAll() {
	p.granting.Lock()
	defer p.granting.Unlock()
	for p.db != nil && p.awaitMerge() {
		began, done := time.Now(), make(mergeGrant)
		if !p.start(done) {
			return
		}
		select {
		case <-done:
		case <-p.stopped:
			return
		}
		p.restedAt = time.Now().Add(min(mergeRestFactor*time.Since(began), maxMergeRest))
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

// awaitMerge returns true once a merge may start, and false if there is none.
func (p *mergePacer) awaitMerge() bool {
	for waited := false; ; waited = true {
		waiting, merge := p.db.GetWaitingCompaction()
		if !waiting || !merge.Optional || waited && !time.Now().Before(p.restedAt) || p.urgent() {
			return waiting
		}
		select {
		case <-time.After(mergeCheckInterval):
		case <-p.stopped:
			return false
		}
	}
}

// mergeGrant is a pebble.CompactionGrantHandle that is closed when its merge ends.
type mergeGrant chan struct{}

func (mergeGrant) Started()                                          {}
func (mergeGrant) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (mergeGrant) CumulativeStats(pebble.CompactionGrantHandleStats) {}
func (g mergeGrant) Done()                                           { close(g) }

// needsSpace reports whether the disk is getting full or a defragmentation is running, whose
// merges would queue behind an optional one.
func (r *PebbleRows) needsSpace() bool {
	disk, err := r.fsys.GetDiskUsage(r.dir)
	return err != nil || disk.AvailBytes < max(ampleDiskBytes, disk.TotalBytes/ampleShare) || r.guard.defragmenting()
}

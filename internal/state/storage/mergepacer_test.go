package storage

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// mergeQueue is a pebble.DBForCompaction whose merges all take the same time.
type mergeQueue struct {
	optional bool
	backlog  int // merges that it asks for beyond one
	duration time.Duration
	began    time.Time

	mu     sync.Mutex
	left   int
	starts []time.Duration // after began
}

func (q *mergeQueue) GetAllowedWithoutPermission() int { return 1 + q.backlog }

func (q *mergeQueue) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.left > 0, pebble.WaitingCompaction{Optional: q.optional}
}

func (q *mergeQueue) Schedule(grant pebble.CompactionGrantHandle) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.left, q.starts = q.left-1, append(q.starts, time.Since(q.began))
	time.AfterFunc(q.duration, grant.Done)
	return true
}

func TestOptionalMergesArePaced(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		optional                    bool
		duration, urgentAt, closeAt time.Duration
		want                        []time.Duration
	}{
		"necessary":              {false, 200 * ms, time.Hour, time.Hour, []time.Duration{0, 200 * ms}},
		"optional":               {true, 200 * ms, time.Hour, time.Hour, []time.Duration{100 * ms, 10_300 * ms}},
		"long":                   {true, 9000 * ms, time.Hour, time.Hour, []time.Duration{100 * ms, 39_100 * ms}},
		"the disk fills":         {true, 200 * ms, time.Second, time.Hour, []time.Duration{100 * ms, time.Second}},
		"closed during the rest": {true, 200 * ms, time.Hour, 950 * ms, []time.Duration{100 * ms}},
		"closed during a merge":  {false, 200 * ms, time.Hour, 50 * ms, []time.Duration{0}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := &mergeQueue{optional: c.optional, duration: c.duration, began: time.Now(), left: 2}
				p := newMergePacer(func() bool { return time.Since(q.began) >= c.urgentAt }, func() bool { return false })
				p.Register(1, q)
				p.TrySchedule()
				<-time.After(c.closeAt)
				p.Unregister()
				p.TrySchedule()
				synctest.Wait()
				if !slices.Equal(q.starts, c.want) {
					t.Errorf("merges started at %v, want %v", q.starts, c.want)
				}
			})
		})
	}
}

// roomyDisk has so much free space that optional merges wait.
func roomyDisk() *tightDisk {
	disk := &tightDisk{FS: Disk()}
	disk.free.Store(1 << 40)
	return disk
}

// Close and a lack of space both cancel a defragmentation, whose merge may be waiting for its grant.
func TestCancelledDefragmentationLeavesMergesRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := OpenPebble(roomyDisk(), t.TempDir(), PebbleOptions{})
		must(t, err)
		for range 5 {
			addFlushes(r, 2)
			r.Backend(r, 1).(backend).Compact(rowstore.Span{Prefix: []byte("row")})
			r.compaction.stop()
			synctest.Wait()
		}
		addFlushes(r, 20)
		if left := r.db.Metrics().Levels[0].Sublevels; left >= 16 {
			t.Errorf("%d flushes stay unmerged", left)
		}
		must(t, r.Close())
	})
}

// largeDisk is a tightDisk of 1 TiB.
type largeDisk struct{ *tightDisk }

func (d largeDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 40, AvailBytes: d.free.Load()}, nil
}

func TestNoMergeWaitsWhileSpaceIsNeeded(t *testing.T) {
	disk := roomyDisk()
	for _, c := range []struct {
		fsys    FS
		freeGiB uint64
		abandon func() // of a defragmentation
		want    bool
	}{
		{disk, 5, nil, false}, {disk, 3, nil, true}, {disk, 5, func() {}, true},
		{largeDisk{disk}, 200, nil, false}, {largeDisk{disk}, 64, nil, true}, // once full, it rejects writes up to here
	} {
		r := &PebbleRows{fsys: c.fsys, guard: newCompactionGuard()}
		r.guard.setDefragmentation(compactionMargin, c.abandon)
		disk.free.Store(c.freeGiB << 30)
		if r.needsSpace() != c.want {
			t.Errorf("%T with %d GiB free, defragmenting %t: merges are urgent: %t", c.fsys, c.freeGiB, c.abandon != nil, !c.want)
		}
	}
}

func TestStoresShareTheCoresForExtraMerges(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, c := range []struct {
		cores, backlog    int
		optional, starved bool
		want              int // merges of two stores at a time
	}{
		{cores: 1, backlog: 3, want: 3},
		{cores: 16, backlog: 3, want: 6},
		{cores: 16, backlog: 1, want: 4},
		{cores: 16, want: 2},
		{cores: 16, backlog: 3, optional: true, want: 2},
		{cores: 16, backlog: 3, starved: true, want: 2},
	} {
		runtime.GOMAXPROCS(c.cores)
		synctest.Test(t, func(t *testing.T) {
			started := 0
			for range 2 {
				q := &mergeQueue{optional: c.optional, backlog: c.backlog, duration: time.Second, left: 8}
				p := newMergePacer(func() bool { return true }, func() bool { return c.starved })
				p.Register(1, q)
				defer p.Unregister()
				p.TrySchedule()
				synctest.Wait()
				q.mu.Lock()
				started += len(q.starts)
				q.mu.Unlock()
			}
			<-time.After(time.Minute)
			if started != c.want || extraMerges.Load() != 0 {
				t.Errorf("%+v: %d merges started at once, and %d still count after their end", c, started, extraMerges.Load())
			}
		})
	}
}

package storage

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// tightDisk reports as much free space as the test sets.
type tightDisk struct {
	FS
	free atomic.Uint64
}

func (d *tightDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 30, AvailBytes: d.free.Load()}, nil
}

// addFlushes adds overlapping tables, of which the first has 2 MiB.
func addFlushes(r *PebbleRows, count int) {
	for kib := 2 << 10; count > 0; count, kib = count-1, 2 {
		batch := r.Backend(r, 1).(backend).NewSortedBatch(2 << 20)
		setRandom(batch, "row", kib)
		batch.Commit()
	}
	synctest.Wait()
}

func TestCompactionThatWouldFillTheDiskIsPutOff(t *testing.T) {
	for name, relieve := range map[string]func(*PebbleRows, *tightDisk){
		"the store closes": nil,
		"space is freed":   func(_ *PebbleRows, d *tightDisk) { d.free.Store(compactionMargin) },
		"space is freed late": func(r *PebbleRows, d *tightDisk) {
			began := time.Now()
			addFlushes(r, stallSublevels)
			waited := time.Since(began)
			<-time.After(maxCompactionPause)
			if left := r.db.Metrics().Levels[0].Sublevels; left <= stallSublevels || waited > 0 {
				t.Errorf("without space, flushes have waited for %v, and only %d are unmerged", waited, left)
			}
			d.free.Store(compactionMargin)
		},
		"a defragmentation fits": func(r *PebbleRows, _ *tightDisk) {
			r.Backend(r, 1).(backend).Compact(rowstore.Span{Prefix: []byte("row"), LiveBytes: 2 << 20})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := &tightDisk{FS: Disk()}
			disk.free.Store(compactionMargin - 1)
			r, err := OpenPebble(disk, t.TempDir(), PebbleOptions{})
			must(t, err)
			addFlushes(r, 20)
			<-time.After(10 * time.Second) // attempts end after 0, 1, 3 and 7 s
			if m := r.db.Metrics(); m.Compact.CancelledCount != 4 || m.Levels[0].Sublevels != 19 {
				t.Errorf("%s: %d compactions were cancelled, and %d flushes are unmerged", name, m.Compact.CancelledCount, m.Levels[0].Sublevels)
			}
			if relieve != nil {
				relieve(r, disk)
				<-time.After(maxCompactionPause)
				if left := r.db.Metrics().Levels[0].Sublevels; left >= 16 {
					t.Errorf("%s, but %d flushes stay unmerged", name, left)
				}
			}
			if _, ok := r.Peek([]byte("row02047")); !ok {
				t.Errorf("%s: a row is lost", name)
			}
			began := time.Now()
			if must(t, r.Close()); time.Since(began) > 0 {
				t.Errorf("%s: Close waits for %v", name, time.Since(began))
			}
		})
	}
}

// Pebble rewrites the tables that overlap a keyspace, however little that holds.
func TestDefragmentationThatOutgrowsItsEstimateEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &tightDisk{FS: Disk()}
		disk.free.Store(2 * compactionMargin)
		r, err := OpenPebble(fillingDisk{disk}, t.TempDir(), PebbleOptions{})
		must(t, err)
		addFlushes(r, 2)
		b := r.Backend(r, 1).(backend)
		b.Compact(rowstore.Span{Prefix: []byte("row00001")})
		<-time.After(time.Minute)
		if cancelled := r.db.Metrics().Compact.CancelledCount; b.Compacting() || cancelled == 0 {
			t.Errorf("%d compactions were cancelled; the defragmentation still runs: %t", cancelled, b.Compacting())
		}
		must(t, r.Close())
	})
}

// fillingDisk runs short of space when a compaction begins.
type fillingDisk struct{ *tightDisk }

// Create implements vfs.FS.
func (d fillingDisk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if c == "pebble-compaction" {
		d.free.Store(compactionMargin - 1)
	}
	return d.FS.Create(name, c)
}

func TestCompactionPauseIsBoundedAndStartsOver(t *testing.T) {
	for _, attempt := range []time.Duration{0, 2 * maxCompactionPause} {
		synctest.Test(t, func(t *testing.T) {
			g, disk := newCompactionGuard(), &tightDisk{}
			for round := range 2 {
				for _, seconds := range []int{1, 2, 4, 8, 16, 30, 30} {
					disk.free.Store(compactionMargin + uint64(attempt/time.Second))
					for ; g.allows(disk, ""); disk.free.Store(disk.free.Load() - 1) {
						<-time.After(time.Second)
					}
					began := time.Now()
					if g.awaitRetry(); time.Since(began) != time.Duration(seconds)*time.Second {
						t.Fatalf("attempts of %v, round %d: the pause is %v, want %d s", attempt, round, time.Since(began), seconds)
					}
					<-time.After(time.Second) // until the next attempt has written something
				}
				<-time.After(maxCompactionPause)
			}
			if got := g.skipped.Load(); got != 14 {
				t.Errorf("%d of 14 cancellations are counted", got)
			}
		})
	}
}

func TestMarginReturnsAfterADefragmentation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &tightDisk{FS: Disk()}
		disk.free.Store(compactionMargin - 1)
		r, err := OpenPebble(disk, t.TempDir(), PebbleOptions{})
		must(t, err)
		must(t, r.Backend(r, 1).(backend).compactSpan(t.Context(), rowstore.Span{Prefix: []byte("row")}))
		if r.guard.allows(disk, r.dir) {
			t.Error("a later compaction may go below the margin")
		}
		must(t, r.Close())
	})
}

// slowMerges is a disk on which a compaction takes a minute for each table.
type slowMerges struct{ FS }

// Create implements vfs.FS.
func (d slowMerges) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if c == "pebble-compaction" {
		<-time.After(time.Minute)
	}
	return d.FS.Create(name, c)
}

func TestFlushesWaitForMergesThatAreOnlySlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := OpenPebble(slowMerges{vfs.NewMem()}, "rows", PebbleOptions{})
		must(t, err)
		addFlushes(r, stallSublevels+3*stallCheckEvery)
		if left := r.db.Metrics().Levels[0].Sublevels; left > stallSublevels+stallCheckEvery {
			t.Errorf("%d flushes are unmerged", left)
		}
		must(t, r.Close())
	})
}

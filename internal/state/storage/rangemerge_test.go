package storage

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// tableBytes returns the size of the table files in rowsDir, whether or not they are in use.
func tableBytes(fsys FS) (size int64) {
	names, _ := fsys.List(rowsDir)
	for _, name := range names {
		if info, err := fsys.Stat(fsys.PathJoin(rowsDir, name)); err == nil && strings.HasSuffix(name, ".sst") {
			size += info.Size()
		}
	}
	return size
}

// sizedDisk has room for so many bytes of tables, and notes the most that it has held before a deletion.
type sizedDisk struct {
	FS
	capacity, peak atomic.Int64
}

func newSizedDisk(fsys FS) *sizedDisk {
	d := &sizedDisk{FS: fsys}
	d.capacity.Store(1 << 40)
	return d
}

func (d *sizedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	total, used := uint64(d.capacity.Load()), uint64(tableBytes(d.FS))
	return vfs.DiskUsage{TotalBytes: total, UsedBytes: used, AvailBytes: total - used}, nil
}

func (d *sizedDisk) Remove(name string) error {
	d.peak.Store(max(d.peak.Load(), tableBytes(d.FS)))
	return d.FS.Remove(name)
}

// tableSet describes tables of the last level, each with rows of 1 KiB.
type tableSet struct{ tables, rows int }

func (tableSet) prefix(table int) string { return fmt.Sprintf("row%03d-", table) }

func (s tableSet) key(table, row int) []byte { return fmt.Appendf(nil, "%s%05d", s.prefix(table), row) }

func openBackend(t *testing.T, fsys FS) backend {
	t.Helper()
	r, err := OpenPebble(fsys, rowsDir, PebbleOptions{})
	must(t, err)
	return r.Backend(r, 1).(backend)
}

func (s tableSet) create(t *testing.T, fsys FS) backend {
	t.Helper()
	b := openBackend(t, fsys)
	for table := range s.tables {
		batch := b.NewSortedBatch(1 << 30)
		setRandom(batch, s.prefix(table), s.rows)
		batch.Commit()
	}
	return b
}

// deleteEvery deletes every nth row, in one batch of the declared size for each table.
func (s tableSet) deleteEvery(b backend, nth, batchBytes int) {
	for table := range s.tables {
		batch := b.NewSortedBatch(batchBytes)
		for row := 0; row < s.rows; row += nth {
			batch.Delete(s.key(table, row))
		}
		batch.Commit()
	}
}

func (s tableSet) checkRows(t *testing.T, b backend, nthDeleted int) {
	t.Helper()
	for table := range s.tables {
		for row := range s.rows {
			if _, ok := b.Peek(s.key(table, row)); ok == (row%nthDeleted == 0) {
				t.Fatalf("row %s exists: %t; error: %v", s.key(table, row), ok, b.Err())
			}
		}
	}
}

var allRows = rowstore.Span{Prefix: []byte("row"), LiveBytes: 1 << 40}

func TestDefragmentationNeedsNoSecondCopy(t *testing.T) {
	const room = 256 << 10
	for _, tables := range []int{2, 20, 200} {
		synctest.Test(t, func(t *testing.T) {
			disk, set := newSizedDisk(vfs.NewMem()), tableSet{tables, 64}
			b := set.create(t, disk)
			// The snapshot takes the deleted rows into the last level, and they are too few for Pebble to care.
			snapshot := b.Snapshot()
			set.deleteEvery(b, 11, 1<<30)
			must(t, b.db.Compact(t.Context(), []byte{ownPrefix}, []byte{endPrefix}, true))
			must(t, snapshot.Close())
			synctest.Wait()
			before := tableBytes(disk)
			disk.capacity.Store(before + lastBytes + room)
			disk.peak.Store(0)
			must(t, b.compactSpan(t.Context(), allRows))
			synctest.Wait()
			if after, extra := tableBytes(disk), disk.peak.Load()-before; after > before*93/100 || extra > room || b.SkippedMerges() > 0 {
				t.Errorf("%d tables went from %d to %d bytes, with %d more in between, and %d skipped merges", tables, before, after, extra, b.SkippedMerges())
			}
			set.checkRows(t, b, 11)
			must(t, b.Close())
		})
	}
}

func TestPowerLossAtEachStepOfADefragmentation(t *testing.T) {
	set, filled := tableSet{3, 16}, NewCrashFS(func(int) int { return 0 })
	b := set.create(t, filled)
	set.deleteEvery(b, 4, 1<<30)
	must(t, b.Close())
	for step, done := 1, false; !done; step++ {
		synctest.Test(t, func(t *testing.T) {
			fsys := filled.Lose(LossNone)
			disk := newSizedDisk(fsys)
			disk.capacity.Store(tableBytes(fsys) + lastBytes + 40<<10) // one table in each range
			b := openBackend(t, disk)
			fsys.CutPower(step)
			b.Compact(allRows)
			b.compaction.ended.Wait()
			merges := b.db.Metrics().Compact.Count
			err := b.Close()
			if err != nil && !errors.Is(err, ErrPowerCut) {
				t.Fatalf("step %d: %v", step, err)
			}
			done = err == nil
			if done && merges < int64(set.tables) {
				t.Errorf("the defragmentation took only %d merges", merges)
			}
			for loss := LossNone; loss <= LossTorn; loss++ {
				b := openBackend(t, fsys.Lose(loss))
				set.checkRows(t, b, 4)
				must(t, b.Close())
			}
		})
	}
}

// oneSlowMerge is a disk on which the first compaction takes an hour.
type oneSlowMerge struct {
	FS
	begun atomic.Bool
}

func (d *oneSlowMerge) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if c == "pebble-compaction" && !d.begun.Swap(true) {
		<-time.After(time.Hour)
	}
	return d.FS.Create(name, c)
}

func TestFlushesGoOnDuringADefragmentation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := tableSet{2, 16}.create(t, &oneSlowMerge{FS: vfs.NewMem()})
		b.Compact(allRows)
		synctest.Wait()
		began := time.Now()
		for step := range uint64(stallSublevels + 3*stallCheckEvery) {
			b.Set([]byte("update"), nil)
			b.Commit(step)
			_, err := b.Flush()
			must(t, err)
		}
		if waited := time.Since(began); waited > time.Second || !b.Compacting() {
			t.Errorf("flushes have waited for %v; the defragmentation still runs: %t", waited, b.Compacting())
		}
		must(t, b.Close())
	})
}

func TestSpaceOfDeletedRowsReturnsByItself(t *testing.T) {
	set := tableSet{6, 2 << 10}
	for name, deleteAll := range map[string]func(*testing.T, backend, *sizedDisk) backend{
		"tombstones in the memtable": func(_ *testing.T, b backend, _ *sizedDisk) backend {
			set.deleteEvery(b, 1, 0)
			return b
		},
		"tombstones in tables": func(_ *testing.T, b backend, _ *sizedDisk) backend {
			set.deleteEvery(b, 1, 1<<30)
			return b
		},
		"a restart": func(t *testing.T, b backend, disk *sizedDisk) backend {
			set.deleteEvery(b, 1, 1<<30)
			must(t, b.Close())
			return openBackend(t, disk)
		},
		"a long snapshot": func(t *testing.T, b backend, _ *sizedDisk) backend {
			snapshot := b.Snapshot()
			set.deleteEvery(b, 1, 0)
			<-time.After(time.Hour)
			must(t, snapshot.Close())
			return b
		},
		"a full disk": func(_ *testing.T, b backend, disk *sizedDisk) backend {
			ample := disk.capacity.Swap(tableBytes(disk) + lastBytes)
			set.deleteEvery(b, 1, 0)
			<-time.After(30 * time.Second)
			disk.capacity.Store(ample)
			return b
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := newSizedDisk(vfs.NewMem())
			b := set.create(t, disk)
			<-time.After(time.Minute)
			before := tableBytes(disk)
			b = deleteAll(t, b, disk)
			<-time.After(time.Minute)
			if after := tableBytes(disk); after > before/10 {
				t.Errorf("%s: %d of %d bytes are left", name, after, before)
			}
			must(t, b.Close())
		})
	}
}

func TestFewDeletesCauseNoFlushOrMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := tableSet{4, 8 << 10}
		b := set.create(t, newSizedDisk(vfs.NewMem()))
		before := b.db.Metrics()
		set.deleteEvery(b, 6, 0)
		<-time.After(time.Hour)
		if m := b.db.Metrics(); m.Flush.Count != before.Flush.Count || m.Compact.Count != before.Compact.Count {
			t.Errorf("%d flushes and %d merges", m.Flush.Count-before.Flush.Count, m.Compact.Count-before.Compact.Count)
		}
		must(t, b.Close())
	})
}

// tableReads counts the bytes that are read of tables.
type tableReads struct {
	FS
	bytes atomic.Int64
}

type countedTable struct {
	vfs.File
	bytes *atomic.Int64
}

func (d *tableReads) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, o...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return countedTable{f, &d.bytes}, nil
}

func (f countedTable) ReadAt(p []byte, offset int64) (int, error) {
	f.bytes.Add(int64(len(p)))
	return f.File.ReadAt(p, offset)
}

func TestOpeningReadsLittleOfEachTable(t *testing.T) {
	for _, set := range []tableSet{{3, 50}, {3, 500}, {3, 5000}, {30, 50}, {300, 50}} {
		synctest.Test(t, func(t *testing.T) {
			disk := &tableReads{FS: vfs.NewMem()}
			must(t, set.create(t, disk).Close())
			disk.bytes.Store(0)
			b := openBackend(t, disk)
			<-time.After(time.Minute) // for the background work too
			if each := disk.bytes.Load() / int64(set.tables); each == 0 || each > 4<<10 {
				t.Errorf("%+v: %d bytes were read for each table", set, each)
			}
			must(t, b.Close())
		})
	}
}

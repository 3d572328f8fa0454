package storage

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

var errDiskFailed = errors.New("the disk has failed")

// The disk fails while a defragmentation and other flushes have queued memtables among the
// keys of an ingestion. With Pebble's own limit on them, the ingestion would wait for ever.
func TestIngestionEndsWhenTheDiskFails(t *testing.T) {
	var r *PebbleRows
	r, err := OpenPebble(beforeRename{NewCrashFS(seeded(1)), func(name string) {
		if !strings.Contains(name, ingestPrefix) {
			return
		}
		r.fail(errDiskFailed)
		for range 4 {
			must(t, r.db.Delete([]byte{rowPrefix, 'a'}, pebble.NoSync))
			_, err := r.db.AsyncFlush()
			must(t, err)
		}
	}}, rowsDir, small)
	must(t, err)
	batch := r.Backend(r, 1).(backend).NewSortedBatch(1 << 20)
	batch.SetApplied(1, nil)
	setRandom(batch, "a", 1)
	batch.Commit()
	if err := r.Close(); !errors.Is(err, errDiskFailed) || r.Applied() != 0 {
		t.Errorf("applied %d, %v", r.Applied(), err)
	}
}

// stuckTables creates no table until release is closed.
type stuckTables struct {
	FS
	release chan struct{}
}

func (f stuckTables) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") {
		<-f.release
	}
	return f.FS.Create(name, c)
}

func TestWritesWaitForFlushesUntilTheDiskFails(t *testing.T) {
	t.Run("rows", func(t *testing.T) {
		waitForFlushes(t, func(r *PebbleRows, step uint64, value []byte) {
			r.Set([]byte{byte(step)}, value)
			r.Commit(step + 1)
		})
	})
	t.Run("backend", func(t *testing.T) {
		waitForFlushes(t, func(r *PebbleRows, step uint64, value []byte) {
			batch := r.Backend(r, 0).(backend).NewBatch(len(value))
			batch.Set([]byte{byte(step)}, value)
			batch.SetApplied(step+1, nil)
			batch.Commit()
		})
	})
}

func waitForFlushes(t *testing.T, commit func(r *PebbleRows, step uint64, value []byte)) {
	synctest.Test(t, func(t *testing.T) {
		const memTable, steps = 256 << 10, 100
		fsys := stuckTables{NewCrashFS(seeded(1)), make(chan struct{})}
		r, err := OpenPebble(fsys, rowsDir, PebbleOptions{MemTableBytes: memTable})
		must(t, err)
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for step := range uint64(steps) {
				commit(r, step, make([]byte, memTable/8))
			}
		}()
		synctest.Wait()
		if r.Applied() != 28 {
			t.Errorf("%d eighths of a memtable wait for a flush, want 28, which fit in four memtables", r.Applied())
		}
		r.fail(errDiskFailed)
		<-ended
		close(fsys.release)
		if err := r.Close(); !errors.Is(err, errDiskFailed) {
			t.Error(err)
		}
	})
}

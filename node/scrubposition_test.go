package node

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// largeFiles stands for the files of a store of any size. Its position counts bytes.
type largeFiles struct {
	rowstore.Upkeep
	size, read int64
	passes     int
	at         rowstore.ScrubPosition
}

func (f *largeFiles) FileBytes() int64                      { return f.size }
func (f *largeFiles) ScrubPosition() rowstore.ScrubPosition { return f.at }
func (f *largeFiles) ResumeScrub(at rowstore.ScrubPosition) { f.at = at }

func (f *largeFiles) ScrubFiles(size int) (over bool) {
	f.read += int64(size)
	f.at.Tables.Last += uint64(size)
	if int64(f.at.Tables.Last) < f.size {
		return false
	}
	f.at, f.passes = rowstore.ScrubPosition{}, f.passes+1
	return true
}

// scrubFor starts the disk of a node whose groups have some files, and runs its scrubber. The end saves nothing, like a crash.
func scrubFor(t *testing.T, duration time.Duration, dir string, groups map[uint64]*largeFiles) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(Options{FS: vfs.NewMem(), Dir: dir, Log: new(capturedLog).logger(), Memory: 256 << 20})
		var err error
		d.wal, err = storage.OpenLog(storage.LogOptions{FS: d.fsys, Dir: dirLog, SegmentBytes: 1 << 20}, true, nil)
		noError(t, err)
		for group, files := range groups {
			s, err := d.openStore(group, 1, true)
			noError(t, err)
			s.upkeep, files.at = files, rowstore.ScrubPosition{}
		}
		closing := make(chan struct{})
		time.AfterFunc(duration+scrubEvery/2, func() { close(closing) })
		d.scrubber(closing, func() { t.Error("the scrubber has found damage") })
		noError(t, d.close())
	})
}

func TestScrubOfLargeStoresTakesAWeek(t *testing.T) {
	t.Parallel()
	for size, days := range map[int64]float64{1e11: 2.2, 1e12: 7, 1e13: 7, 1e14: 7} {
		first := &largeFiles{size: size / 2}
		scrubFor(t, scrubRest+1000*time.Second, t.TempDir(), map[uint64]*largeFiles{0: first, 1: {size: size / 2}})
		if got := float64(size) / float64(first.read) * 1000 / (24 * 3600); got < days-0.1 || got > days+0.1 {
			t.Errorf("a pass over %d bytes takes %.1f days, want %.1f", size, got, days)
		}
	}
}

func TestScrubSurvivesRestarts(t *testing.T) {
	t.Parallel()
	const size = 400 * scrubSize
	dir, groups := t.TempDir(), map[uint64]*largeFiles{0: {size: size}, 3: {size: size}, 7: {size: size}}
	path := filepath.Join(dir, scrubPositionName)
	noError(t, os.WriteFile(path, []byte(`{"group":7,"tab`), 0o600)) // a damaged file starts a new pass
	for range 5 {
		scrubFor(t, scrubSaveEvery, dir, groups)
	}
	for group, files := range groups {
		if files.passes != 1 || files.read != size {
			t.Errorf("group %d: %d passes have read %d of %d bytes", group, files.passes, files.read, size)
		}
	}
	if _, err := os.Stat(path); err == nil {
		t.Error("the next pass would start in the middle")
	}
}

package storage

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// beforeTableOpen calls hook before the store opens a table itself. Pebble's opens differ in that they pass options.
type beforeTableOpen struct {
	FS
	hook func() error
}

func (f beforeTableOpen) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") && len(options) == 0 {
		if err := f.hook(); err != nil {
			return nil, err
		}
	}
	return f.FS.Open(name, options...)
}

func openWithTableHook(t *testing.T, hook func() error) backend {
	r, err := OpenPebble(beforeTableOpen{NewCrashFS(seeded(1)), hook}, rowsDir, small)
	must(t, err)
	return backend{r, &r.trees}
}

// flushKeys flushes so many keys, and waits until the store's background work is done or blocked.
func flushKeys(t *testing.T, b backend, count int) {
	t.Helper()
	writeKeys(b.NewBatch(0), 64, 0, count)
	_, err := b.Flush()
	must(t, err)
	synctest.Wait()
}

// A measurement of a closed Pebble can panic.
func TestCloseWaitsForTheMeasurement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume, closed := make(chan struct{}), make(chan error, 1)
		b := openWithTableHook(t, func() error { <-resume; return nil })
		flushKeys(t, b, 1)
		go func() { closed <- b.Close() }()
		synctest.Wait()
		if len(closed) > 0 {
			t.Error("the store closed during a measurement")
		}
		close(resume)
		must(t, <-closed)
	})
}

// A compaction may remove a table just before its measurement.
func TestFailedMeasurementKeepsTheStoreRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openWithTableHook(t, func() error { return syscall.ENOENT })
		defer func() { must(t, b.Close()) }()
		flushKeys(t, b, 1)
	})
}

func TestEachTableIsMeasuredOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var opens atomic.Int64
		b := openWithTableHook(t, func() error { opens.Add(1); return nil })
		for range 3 {
			flushKeys(t, b, 1)
		}
		if got := opens.Load(); got != 3 {
			t.Errorf("3 flushes opened tables %d times", got)
		}
		must(t, b.Close())
	})
}

func TestClosedStoreNeedsNoCache(t *testing.T) {
	cache := nodeCache(t, 2)
	r, err := OpenPebble(NewCrashFS(seeded(1)), rowsDir, PebbleOptions{Cache: cache})
	must(t, err)
	must(t, r.Close())
	if needs, ok := cache.needs[r]; ok {
		t.Errorf("the cache still holds %+v for a closed store", needs)
	}
}

func TestCacheGrowsByTheMemTablesOfAllStores(t *testing.T) {
	cache := nodeCache(t, 2)
	synctest.Test(t, func(t *testing.T) {
		first, second := openWithCache(t, t.TempDir(), cache), openWithCache(t, t.TempDir(), cache)
		flushKeys(t, first, 80_000)
		flushKeys(t, second, 80_000)
		checkReadsAreCached(t, first)
	})
}

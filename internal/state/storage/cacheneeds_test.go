package storage

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// nodeCache returns the default cache of a node with so many CPUs.
func nodeCache(t *testing.T, cpus int) *Cache {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cpus))
	cache := NewCache(192<<20, 0)
	t.Cleanup(cache.Close)
	return cache
}

// cachedBytes waits for a resize to end, because the whole cache is available during one.
func cachedBytes(c *Cache) int64 {
	c.growing.Lock()
	defer c.growing.Unlock()
	return c.blocks.Size()
}

func openWithCache(t *testing.T, dir string, cache *Cache) backend {
	r, err := OpenPebble(Disk(), dir, PebbleOptions{Cache: cache})
	must(t, err)
	t.Cleanup(func() { must(t, r.Close()) })
	return backend{r, &r.trees}
}

// writeKeys commits the row "a", and keys of a length that differ only in their last bytes.
func writeKeys(batch rowstore.SortedBatch, length, first, count int) {
	batch.Set([]byte("a"), nil)
	prefix := strings.Repeat("k", length-8)
	for i := range count {
		batch.Set(fmt.Appendf(nil, "%s%08d", prefix, first+i), nil)
	}
	batch.Commit()
}

// checkReadsAreCached requires that a repeated read of the row "a" loads no block.
func checkReadsAreCached(t *testing.T, b backend) {
	t.Helper()
	synctest.Wait() // Pebble's background work uses the cache too
	missesAfterReads := func() int64 {
		for range 20 {
			if _, ok := b.Peek([]byte("a")); !ok {
				t.Fatalf("the row is missing: %v", b.Err())
			}
		}
		return b.PebbleRows.cache.Metrics().Misses
	}
	if warm, after := missesAfterReads(), missesAfterReads(); after != warm {
		t.Errorf("20 repeated reads loaded %d blocks", after-warm)
	}
}

// Every read of a table needs its filter and the top of its index. If the cache has no space
// for those, each read of a short row loads up to several megabytes.
func TestLargeIndexesAreCached(t *testing.T) {
	testenv.FullTier(t)
	flush := func(t *testing.T, b backend) {
		_, err := b.Flush()
		must(t, err)
	}
	for name, fill := range map[string]func(*testing.T, backend){
		"long keys, ingested": func(_ *testing.T, b backend) { writeKeys(b.NewSortedBatch(1<<20), 16<<10, 0, 1000) },
		"many keys, ingested": func(t *testing.T, b backend) {
			writeKeys(b.NewBatch(0), 9, 0, 1) // Pebble ignores the filter of a table that has none below it
			flush(t, b)
			writeKeys(b.NewSortedBatch(1<<20), 9, 0, 400_000)
		},
		"grown memtables": func(t *testing.T, b backend) {
			writeKeys(b.NewBatch(0), 64, 0, 80_000)
			flush(t, b)
		},
		"long keys, flushed": func(t *testing.T, b backend) {
			writeKeys(b.NewBatch(0), 16<<10, 0, 400)
			flush(t, b)
		},
		"long keys, merged": func(t *testing.T, b backend) {
			for i := range 12 {
				writeKeys(b.NewBatch(0), 8<<10, 100*i, 100)
				flush(t, b)
			}
			must(t, b.db.Compact(t.Context(), []byte{rowPrefix}, []byte{endPrefix}, false))
		},
	} {
		for _, cpus := range []int{2, 6, 64} { // 6 give the most shards
			t.Run(fmt.Sprintf("%s, %d CPUs", name, cpus), func(t *testing.T) {
				cache := nodeCache(t, cpus)
				synctest.Test(t, func(t *testing.T) {
					b := openWithCache(t, t.TempDir(), cache)
					fill(t, b)
					checkReadsAreCached(t, b)
				})
			})
		}
	}
}

// The releases wrote index blocks of 4 KiB, so the top of an index can be half of its table.
func TestIndexesOfReleasesAreCached(t *testing.T) {
	cache := nodeCache(t, 2)
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		options := &pebble.Options{DisableWAL: true, FormatMajorVersion: rowsFormat, Logger: rowsLogger{}}
		options.TargetFileSizes[0] = 8 << 20
		db, err := pebble.Open(dir, options)
		must(t, err)
		writeKeys(&rowBatch{r: &PebbleRows{}, sink: db.NewBatch()}, 8<<10, 0, 500)
		must(t, db.Flush())
		must(t, db.Close())
		checkReadsAreCached(t, openWithCache(t, dir, cache))
	})
}

// With 12 CPUs, Pebble alone would cut the cache into shards of 4 MiB, of which the memtables take a part.
// The top of this index has almost as much.
func TestLargeIndexIsCachedWithManyCPUs(t *testing.T) {
	testenv.FullTier(t)
	cache := nodeCache(t, 12)
	synctest.Test(t, func(t *testing.T) {
		b := openWithCache(t, t.TempDir(), cache)
		writeKeys(b.NewSortedBatch(1<<20), 32<<10, 0, 500)
		batch := b.NewBatch(0)
		setRandom(batch, "row", 16<<10)
		batch.Commit()
		checkReadsAreCached(t, b)
	})
}

// The test fails if Pebble stops honouring the negative reservation of newBlockCache.
func TestCacheWithFewShardsKeepsItsSize(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const size = 30 << 20 // Pebble is asked for 16 MiB
	cache := NewCache(size, 0)
	t.Cleanup(cache.Close)
	cache.grow(0, cachedShare*size)
	b := openWithCache(t, t.TempDir(), cache)
	batch := b.NewSortedBatch(1 << 20)
	setRandom(batch, "row", 32<<10)
	batch.Commit()
	b.Scan(nil, nil, func(_, _ []byte) bool { return true })
	if cached := cachedBytes(cache); cached < 20<<20 || cached > size {
		t.Errorf("%d bytes of %d are cached after a scan of 32 MiB", cached, size)
	}
}

func TestOrdinaryTablesKeepTheCacheSmall(t *testing.T) {
	for _, cpus := range []int{2, 64} {
		cache := nodeCache(t, cpus)
		b := openWithCache(t, t.TempDir(), cache)
		batch := b.NewSortedBatch(1 << 20)
		setRandom(batch, "row", 32<<10)
		batch.Commit()
		b.Scan(nil, nil, func(_, _ []byte) bool { return true })
		if cached := cachedBytes(cache); cached > 25<<20 {
			t.Errorf("%d CPUs: %d bytes are cached after a scan of 32 MiB", cpus, cached)
		}
	}
}

package storage

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// setRandom writes ascending keys with so many KiB that do not compress.
func setRandom(batch rowstore.SortedBatch, prefix string, kib int) {
	value := make([]byte, 1<<10)
	for i := range kib {
		_, _ = rand.Read(value) // it never fails
		batch.Set(fmt.Appendf(nil, "%s%05d", prefix, i), value)
	}
}

// An ingestion is all or nothing, and never durable before an earlier batch whose keys it
// does not overlap. It leaves no files behind.
func TestIngestionIsOneStep(t *testing.T) {
	for step, done := 1, false; !done; step++ {
		fsys := NewCrashFS(func(int) int { return 0 })
		r := mustOpenRows(t, fsys)
		b := r.Backend(r, 1).(backend)
		fsys.CutPower(step)
		earlier := b.NewBatch(0)
		earlier.Set([]byte("z"), nil)
		earlier.Commit()
		batch := b.NewSortedBatch(1 << 20)
		batch.SetApplied(1, nil)
		setRandom(batch, "a", 2)
		batch.Commit()
		if err := r.Close(); err != nil && !errors.Is(err, ErrPowerCut) {
			t.Fatalf("step %d: %v", step, err)
		} else {
			done = err == nil
		}
		for loss := LossNone; loss <= LossTorn; loss++ {
			left := fsys.Lose(loss)
			r := mustOpenRows(t, left)
			_, z := r.Peek([]byte("z"))
			_, a := r.Peek([]byte("a00001"))
			if a != (r.Applied() == 1) || a && !z || done && !a {
				t.Fatalf("step %d, loss %d: applied %d, ingested row %v, earlier row %v", step, loss, r.Applied(), a, z)
			}
			names, err := left.List(rowsDir)
			if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, ingestPrefix) }) {
				t.Fatalf("step %d, loss %d: files %v", step, loss, names)
			}
			must(t, errors.Join(err, r.Close()))
		}
	}
}

// Writes on both sides of cold rows do not make a compaction rewrite those.
func TestIngestionAvoidsColdTables(t *testing.T) {
	r, err := OpenPebble(Disk(), t.TempDir(), PebbleOptions{})
	must(t, err)
	b := r.Backend(r, 1).(backend)
	cold := b.NewSortedBatch(2 << 20)
	setRandom(cold, "m", 2<<10)
	cold.Commit()
	hot := b.NewSortedBatch(2 << 20)
	setRandom(hot, "a", 2)
	setRandom(hot, "z", 2)
	hot.Commit()
	for _, table := range r.tables() {
		if first, last := table.Smallest.UserKey, table.Largest.UserKey; first[1] != last[1] {
			t.Errorf("a table reaches from %q to %q", first, last)
		}
	}
	if _, ok := r.Peek([]byte("z00001")); !ok {
		t.Error("the last table is missing")
	}
	must(t, r.Close())
}

func TestMemoryFollowsTheStore(t *testing.T) {
	const written = 40 << 20
	r, err := OpenPebble(Disk(), t.TempDir(), PebbleOptions{CacheBytes: 192 << 20})
	must(t, err)
	b := r.Backend(r, 1).(backend)
	for i := range written >> 16 {
		batch := b.NewBatch(0)
		setRandom(batch, fmt.Sprintf("%04d", i), 64)
		batch.Commit()
	}
	_, err = r.Flush()
	must(t, err)
	r.Scan(nil, nil, func(_, _ []byte) bool { return true })
	m, cached := r.db.Metrics(), cachedBytes(r.trees.cache)
	if m.MemTable.Size > 4<<20 || cached > minBlockBytes+storeBytes+written/cachedShare {
		t.Errorf("%d bytes of rows use a memtable of %d bytes and %d bytes of cache", written, m.MemTable.Size, cached)
	}
	r.setStored(64 << 30)
	if got := r.growth.flushBytes(); got != DefaultMemTableBytes/2 {
		t.Errorf("a large store flushes after %d bytes", got)
	}
	if b.LimitMemTable(4 << 20); r.growth.flushBytes() != 2<<20 {
		t.Errorf("a large store with a small share flushes after %d bytes", r.growth.flushBytes())
	}
	must(t, r.Close())
}

// beforeRename calls hook before a file is renamed. Comparing two of them panics.
type beforeRename struct {
	FS
	hook func(oldname string)
}

func (f beforeRename) Rename(oldname, newname string) error {
	f.hook(oldname)
	return f.FS.Rename(oldname, newname)
}

// A defragmentation may write among the keys of an ingestion that has flushed already.
// Pebble then queues the tables behind its memtable, so they are not durable at once,
// and the tree files that they drop must stay until they are.
func TestIngestionBehindTheMemTable(t *testing.T) {
	for step, done := 1, false; !done; step++ {
		var r *PebbleRows
		fsys := NewCrashFS(seeded(uint64(step)))
		r, err := OpenPebble(beforeRename{fsys, func(name string) {
			if strings.Contains(name, ingestPrefix) {
				r.check(r.db.Delete([]byte{rowPrefix, 'a'}, pebble.NoSync))
			}
		}}, rowsDir, small)
		must(t, err)
		b := r.Backend(r, 1).(backend)
		save := func(seq uint64, drop ...uint32) {
			_, err := b.AppendCached(rowstore.Leaves, []byte("node"), nil)
			r.check(err)
			batch := b.NewSortedBatch(1 << 20)
			batch.SetApplied(seq, drop)
			setRandom(batch, "a", int(seq))
			batch.Commit()
			_, err = r.Flush()
			r.check(err)
		}
		save(1)
		b.StartSegment()
		fsys.CutPower(step)
		save(2, 1)
		if done = r.Err() == nil; done && r.db.Metrics().Flush.AsIngestCount != 2 {
			t.Error("the tables were not queued")
		}
		if err := r.Close(); err != nil && !errors.Is(err, ErrPowerCut) {
			t.Fatalf("step %d: %v", step, err)
		}
		for loss := LossNone; loss <= LossTorn; loss++ {
			r := mustOpenRows(t, fsys.Lose(loss))
			if _, second := r.Peek([]byte("a00001")); r.Applied() == 0 || second != (r.Applied() == 2) || done && !second {
				t.Fatalf("step %d, loss %d: applied %d, second row %v", step, loss, r.Applied(), second)
			}
			must(t, r.Close())
		}
	}
}

// Pebble counts memtables against the block cache. Those of many small stores must leave room for blocks.
func TestManySmallStoresCacheBlocks(t *testing.T) {
	cache := NewCache(192<<20, 0)
	defer cache.Close()
	var stores []*PebbleRows
	for range 6 {
		r, err := OpenPebble(Disk(), t.TempDir(), PebbleOptions{Cache: cache})
		must(t, err)
		stores = append(stores, r)
		for i := range 96 {
			batch := r.Backend(r, 1).NewBatch(0)
			setRandom(batch, fmt.Sprintf("%04d", i), 64)
			batch.Commit()
		}
		_, err = r.Flush()
		must(t, err)
	}
	stores[0].Scan(nil, nil, func(_, _ []byte) bool { return true })
	if cached := cache.blocks.Size(); cached < 4<<20 {
		t.Errorf("%d bytes are cached after a scan of 6 MiB", cached)
	}
	for _, r := range stores {
		must(t, r.Close())
	}
	if cache.stores != 0 || cache.stored != 0 {
		t.Errorf("%d stores and %d bytes still count after the last store was closed", cache.stores, cache.stored)
	}
}

// Tombstones make Pebble rewrite the rows under a table at once only if they are most of that table.
func TestOnlyMassDeletionsAreMergedAtOnce(t *testing.T) {
	for kib, merged := range map[int]bool{256: false, 8: true} {
		synctest.Test(t, func(t *testing.T) {
			r, err := OpenPebble(Disk(), t.TempDir(), PebbleOptions{})
			must(t, err)
			b := r.Backend(r, 1).(backend)
			old := b.NewSortedBatch(1 << 20)
			setRandom(old, "row", 1<<10)
			old.Commit()
			batch := b.NewBatch(0)
			for range 3000 {
				batch.Delete([]byte("lock" + rand.Text()))
			}
			setRandom(batch, "row", kib)
			batch.Commit()
			_, err = r.Flush()
			must(t, err)
			synctest.Wait()
			<-time.After(mergeCheckInterval)
			synctest.Wait()
			if got := r.db.Metrics().Compact.TombstoneDensityCount; (got > 0) != merged {
				t.Errorf("3,000 tombstones beside %d KiB of rows cause %d compactions", kib, got)
			}
			must(t, r.Close())
		})
	}
}

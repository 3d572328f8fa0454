package storage

import (
	"context"
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// cacheNeeds is what a store needs of the block cache, however few rows it has. Every read of a
// table loads the top of its index and perhaps its filter, which takes milliseconds if they are large and not cached.
type cacheNeeds struct {
	memTables int64 // bytes that Pebble takes from the cache for them
	index     int64 // bytes of the largest index or filter block
}

// needsMeter measures a store's cacheNeeds in the background, because that can wait for the disk.
type needsMeter struct {
	stale   chan struct{}             // holds a value if the tables have changed since the last measurement began
	indexes map[pebble.TableNum]int64 // cacheNeeds.index of each table in use
	ended   sync.WaitGroup
}

// tablesChanged never blocks, because Pebble holds its lock.
func (m *needsMeter) tablesChanged() {
	select {
	case m.stale <- struct{}{}:
	default:
	}
}

// run keeps the cache informed until the store closes or fails.
func (m *needsMeter) run(r *PebbleRows, cache *Cache) {
	defer cache.setNeeds(r, cacheNeeds{})
	for {
		cache.setNeeds(r, m.measure(r))
		select {
		case <-m.stale:
		case <-r.guard.closing:
			return
		case <-r.failed:
			return
		}
	}
}

func (m *needsMeter) measure(r *PebbleRows) (needs cacheNeeds) {
	memory := r.db.Metrics().MemTable // first, because it waits until a compaction that has ended shows its tables
	needs.memTables = int64(memory.Size + memory.ZombieSize)
	known := m.indexes
	m.indexes = make(map[pebble.TableNum]int64, len(known))
	for _, t := range r.tables() {
		size := known[t.FileNum]
		if size == 0 && !r.guard.closed() {
			size, _ = r.largestIndexBlock(t) // a compaction may have removed it, and the scrub reports corruption
		}
		m.indexes[t.FileNum], needs.index = size, max(needs.index, size)
	}
	return needs
}

func (r *PebbleRows) largestIndexBlock(t pebble.SSTableInfo) (bytes int64, err error) {
	table, err := r.openTable(r.tablePath(t))
	if err != nil {
		return 0, err
	}
	p, err := table.ReadPropertiesBlock(context.Background(), nil)
	return int64(max(p.FilterSize, p.TopLevelIndexSize, min(p.IndexSize, indexBlockBytes))), errors.Join(err, table.Close())
}

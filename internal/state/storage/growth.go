package storage

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// growth makes a store's memory follow its size. Pebble doubles a memtable whenever it
// fills, up to a limit that is fixed when the store opens, and never shrinks it. So a small
// store flushes before its memtable fills. That is cheap, because what a flush costs later
// is the tables that it is merged into.
type growth struct {
	limit    atomic.Int64 // bytes of a memtable
	stored   atomic.Int64 // bytes of tables, when they were last measured
	buffered atomic.Int64 // bytes committed since the last flush that was asked for
}

const (
	minFlushBytes = 1 << 20
	flushShare    = 32 // a flush is this part of the store, which bounds the write amplification
)

// flushBytes returns how many bytes of batches are worth a flush.
func (g *growth) flushBytes() int64 {
	return min(max(g.stored.Load()/flushShare, minFlushBytes), g.limit.Load()/2)
}

// LimitMemTable implements rowstore.Upkeep.
func (b backend) LimitMemTable(bytes int64) { b.growth.limit.Store(bytes) }

// RetainableBytes implements rowstore.Retainer. It asks for a quarter of the disk, so that old
// versions are released before the directory counts the disk as tight.
func (b backend) RetainableBytes() int64 {
	disk, err := b.PebbleRows.fsys.GetDiskUsage(b.PebbleRows.dir)
	if err != nil || disk.AvailBytes <= (disk.UsedBytes+disk.AvailBytes)/4 {
		return 0
	}
	return max(b.growth.stored.Load(), 1) // a young store has no table yet
}

// buffered counts a batch that went into the memtable, and starts a flush if one is due.
func (r *PebbleRows) buffered(bytes int) {
	if g := &r.growth; g.buffered.Add(int64(bytes)) >= g.flushBytes() && r.Err() == nil {
		_, err := r.startFlush()
		r.check(err)
	}
}

// startFlush returns a channel that is closed once all batches so far are durable.
func (r *PebbleRows) startFlush() (done <-chan struct{}, err error) {
	r.awaitMerges()
	r.growth.buffered.Store(0)
	r.garbage.unflushed.Store(0)
	r.measure()
	return r.db.AsyncFlush()
}

// measure notes the size of the store's tables.
func (r *PebbleRows) measure() {
	size, err := r.bytesBetween([]byte{ownPrefix}, []byte{endPrefix})
	r.check(err)
	r.setStored(size)
}

// bytesBetween estimates the bytes that the tables have from lo up to hi. Pebble's own EstimateDiskUsage
// caches its sums without a lock, and so has a data race with its metrics and its choice of merges.
func (r *PebbleRows) bytesBetween(lo, hi []byte) (size int64, err error) {
	levels, err := r.db.SSTables(pebble.WithKeyRangeFilter(lo, hi), pebble.WithApproximateSpanBytes())
	for _, level := range levels {
		for i := range level {
			size += int64(level[i].ApproximateSpanBytes)
		}
	}
	return size, err
}

func (r *PebbleRows) setStored(size int64) { r.trees.cache.grow(0, size-r.growth.stored.Swap(size)) }

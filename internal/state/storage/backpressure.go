package storage

import "sync"

// neverStall as Pebble's MemTableStopWritesThreshold turns off its waits for a flush: that
// of a write when the memtables are too large, and that of an ingestion when they are too
// many. After a disk failure no flush succeeds, so those waits would never end.
const neverStall = 1 << 20

// backpressure bounds the bytes that wait for a flush to twice its step, in Pebble's place.
type backpressure struct {
	step int64 // bytes

	mu      sync.Mutex
	bytes   int64           // committed since flushed was asked for
	flushed <-chan struct{} // closed when all earlier ones are durable; nil: there are none
}

// throttle counts a committed batch. After every step it waits until the step before is
// flushed, or the store has failed.
func (r *PebbleRows) throttle(bytes int) {
	b := &r.backpressure
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bytes += int64(bytes); b.bytes < b.step || r.Err() != nil {
		return
	}
	if b.flushed != nil {
		select {
		case <-b.flushed:
		case <-r.failed:
			return
		}
	}
	flushed, err := r.startFlush()
	r.check(err)
	b.bytes, b.flushed = 0, flushed
}

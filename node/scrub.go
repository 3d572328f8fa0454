package node

import (
	"time"
)

// The scrubber reads scrubSize bytes of the stores' files every
// scrubEvery, or more if a pass would take longer than scrubPass. After the last one it
// reads the WAL and rests. It uses no network.
const (
	scrubEvery = time.Second
	scrubSize  = 512 << 10
	scrubRest  = time.Minute // at least, between two passes

	scrubPass      = 7 * 24 * time.Hour
	scrubSaveEvery = 5 * time.Minute // of a pass, which a restart repeats at most
)

// scrubber looks for corruption before the data is needed, and calls wake if there is some.
func (d *disk) scrubber(closing <-chan struct{}, wake func()) {
	from, savedAt := d.resumeScrub(), time.Now()
	for wait := scrubRest; ; {
		select {
		case <-time.After(wait):
		case <-closing:
			return
		}
		if from, wait = d.scrub(from, d.scrubStep()), scrubEvery; from == nil {
			wait = max(scrubRest, scrubEvery*time.Duration(d.wal.Size()/scrubSize))
		}
		if d.walCorrupt.Load() || d.storeErr() != nil {
			wake()
		} else if from == nil || time.Since(savedAt) >= scrubSaveEvery { // never past damage, which a restart must find again
			d.saveScrub(from)
			savedAt = time.Now()
		}
	}
}

// scrubStep returns the bytes to read every scrubEvery.
func (d *disk) scrubStep() int {
	var total int64
	for _, s := range d.stores() {
		total += s.upkeep.FileBytes()
	}
	return int(max(scrubSize, total/int64(scrubPass/scrubEvery)))
}

// scrubCursor is what is left of a pass.
type scrubCursor struct{ stores []*store }

// scrub continues a pass, or starts one. A corrupt store stops the node, as any failed
// read does. A corrupt WAL is rewritten from memory.
func (d *disk) scrub(from *scrubCursor, size int) (next *scrubCursor) {
	if next = from; next == nil {
		next = d.beginScrub(0)
	}
	if len(next.stores) > 0 {
		over := true
		next.stores[0].use(func() { over = next.stores[0].upkeep.ScrubFiles(size) })
		if over {
			next.stores = next.stores[1:]
		}
	}
	if len(next.stores) == 0 {
		next = nil
		if err := d.wal.Scrub(); err != nil {
			d.log.Warn("the WAL is corrupt; rewriting it from memory", "error", err)
			d.walCorrupt.Store(true)
		}
	}
	return next
}

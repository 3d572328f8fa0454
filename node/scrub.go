package node

import (
	"time"
)

// The scrubber reads scrubSize bytes of rows, and the files that hold them, every
// scrubEvery. After the last row it reads the WAL and rests. It uses no network.
const (
	scrubEvery = time.Second
	scrubSize  = 512 << 10
	scrubRest  = time.Minute // at least, between two passes
)

// scrubber looks for corruption before the data is needed, and calls wake if there is some.
func (d *disk) scrubber(closing <-chan struct{}, wake func()) {
	var from []byte
	for wait := scrubRest; ; {
		select {
		case <-time.After(wait):
		case <-closing:
			return
		}
		if from, wait = d.scrub(from, scrubSize), scrubEvery; from == nil {
			wait = max(scrubRest, scrubEvery*time.Duration(d.wal.Size()/scrubSize))
		}
		if d.walCorrupt.Load() || d.rows.Err() != nil {
			wake()
		}
	}
}

// scrub continues a pass from a key. A corrupt store stops the node, as any failed
// read does. A corrupt WAL is rewritten from memory.
func (d *disk) scrub(from []byte, size int) (next []byte) {
	if next = d.rows.Scrub(from, size); next == nil {
		if err := d.wal.Scrub(); err != nil {
			d.log.Warn("the WAL is corrupt; rewriting it from memory", "error", err)
			d.walCorrupt.Store(true)
		}
	}
	return next
}

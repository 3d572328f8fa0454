package transport

import (
	"errors"
	"time"
)

// reader turns the bytes of one connection into frames. Only that connection's
// goroutine uses it.
type reader struct {
	conn   *conn
	link   *Link
	in     pooledReader
	header [headerBytes]byte
	bulk   assembly
	places [frameSizes]bool // which of its key's places for unfinished frames it has
	since  time.Time        // when the first bytes of an unfinished frame came; zero: there is none
	last   time.Time        // when its latest bytes came
	slowAt time.Time        // when a frame last arrived slowly
}

// read delivers frames to the inbox until the connection ends.
func (c *conn) read(link *Link) {
	r := &reader{conn: c, link: link, in: pooledReader{from: c}}
	c.wire.onRead = r.received
	defer r.release()
	gather := r.gather
	for {
		frame, err := r.next(gather)
		if errors.Is(err, errFrameLength) {
			link.report(BadFrame, err.Error())
		}
		if err != nil || !c.feed.putInBurst(c.feed.prepare(link, frame), r.in.holdsFrame()) {
			return
		}
		if r.bulk.size == 0 {
			r.since = time.Time{}
			r.release()
		}
	}
}

// next returns the next whole frame.
func (r *reader) next(gather func(length int) bool) ([]byte, error) {
	for {
		first, err := r.in.peek()
		if err != nil {
			return nil, err
		}
		if uint32(first)<<24&pieceFlag == 0 {
			return readFrame(&r.in, r.header[:], gather)
		}
		if frame, err := r.bulk.read(&r.in, r.header[:], gather); frame != nil || err != nil {
			return frame, err
		}
	}
}

// gather waits until the connection may hold an unfinished frame of that length.
func (r *reader) gather(length int) bool {
	if length <= smallFrame {
		return true
	}
	size := medium
	if length > chunkBytes {
		size = large
	}
	if r.places[size] || r.places[large] { // waiting with a large place could deadlock
		return true
	}
	r.places[size] = r.conn.feed.gather(size)
	return r.places[size]
}

func (r *reader) release() {
	for size, held := range r.places {
		if held {
			r.conn.feed.gathered(frameSize(size))
		}
	}
	clear(r.places[:])
}

// received is called whenever the socket has given bytes.
func (r *reader) received() {
	now, wire := time.Now(), r.conn.wire
	gap := now.Sub(r.last)
	if r.last = now; r.since.IsZero() {
		if r.since = now; now.Sub(r.slowAt) < time.Second { // these bytes have queued behind those of other connections
			wire.meter.arriving(now, min(gap, wire.pathDelay()), 0)
		}
		return
	}
	took := now.Sub(r.since)
	if wire.meter.arriving(now, gap, took); took >= slowFrame {
		r.slowAt = now
		r.conn.feed.inbox.arrivals.note(r.link.key, took)
	}
}

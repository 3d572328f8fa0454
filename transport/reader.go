package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"time"
)

// reader turns the bytes of one connection into frames. Only that connection's
// goroutine uses it.
type reader struct {
	conn   *conn
	link   *Link
	in     *bufio.Reader
	header [headerBytes]byte
	bulk   assembly
	large  bool      // it has one of its key's places for large frames
	since  time.Time // when the first bytes of an unfinished frame came; zero: there is none
	last   time.Time // when its latest bytes came
	slowAt time.Time // when a frame last arrived slowly
}

// read delivers frames to the inbox until the connection ends.
func (c *conn) read(link *Link) {
	r := &reader{conn: c, link: link, in: bufio.NewReaderSize(c.tls, readBuffer)}
	c.wire.onRead = r.received
	defer r.release()
	gather := r.gather
	for {
		frame, err := r.next(gather)
		if errors.Is(err, errFrameLength) {
			link.report(BadFrame, err.Error())
		}
		if err != nil || !c.feed.putInBurst(Received{From: link, Frame: frame}, holdsFrame(r.in)) {
			return
		}
		if r.bulk.size == 0 {
			r.since = time.Time{}
			r.release()
		}
	}
}

// next returns the next whole frame.
func (r *reader) next(gather func() bool) ([]byte, error) {
	for r.conn.pieces {
		if first, err := r.in.Peek(1); err != nil || uint32(first[0])<<24&pieceFlag == 0 {
			break // readFrame meets the same error
		}
		if frame, err := r.bulk.read(r.in, r.header[:], gather); frame != nil || err != nil {
			return frame, err
		}
	}
	return readFrame(r.in, r.header[:], gather)
}

func (r *reader) gather() bool {
	r.large = r.large || r.conn.feed.gather()
	return r.large
}

func (r *reader) release() {
	if r.large {
		r.conn.feed.gathered()
		r.large = false
	}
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

// holdsFrame reports whether the next frame can be read without waiting or failing.
func holdsFrame(r *bufio.Reader) bool {
	buffered, _ := r.Peek(r.Buffered()) // cannot fail
	if len(buffered) <= headerBytes {
		return false
	}
	length := binary.BigEndian.Uint32(buffered)
	return length > 0 && length <= uint32(len(buffered)-headerBytes)
}

package gateway

import (
	"encoding/binary"
	"sync"
)

// streamBytes is reserved for each open call: its goroutine, gRPC's state and a small response.
const streamBytes = 16 << 10

// HTTP/2 framing (RFC 9113, sections 3.4, 4.1 and 6).
const (
	clientPrefaceSize = 24
	frameHeaderSize   = 9

	frameData         = 0
	frameHeaders      = 1
	frameReset        = 3
	frameContinuation = 9
	flagEndStream     = 1
)

// streamMeter reserves what a client sends on each HTTP/2 stream until it is consumed
// or the stream closes. gRPC buffers incomplete messages without telling the application, so
// the meter reads the frame headers that pass on the connection.
type streamMeter struct {
	memory   *reservation
	buffered *reservation // counts the data and its overhead once more, for budget.buffered

	mu      sync.Mutex
	in, out frameScanner
	newest  uint32                  // stream ID
	open    map[uint32]streamCharge // bounded by the budget
}

// streamCharge is the bytes reserved for a stream.
type streamCharge struct {
	fixed    int64 // for the call and its headers
	data     int64 // received and not yet consumed
	overhead int64 // of the buffers that hold data
}

func (c streamCharge) total() int64 { return c.fixed + c.data + c.overhead }

// frameOverhead is what gRPC's buffer for a frame takes beside its payload. Above 1 KiB
// the buffer comes from a pool that has few sizes.
func frameOverhead(length int) int64 {
	const record = 64
	switch {
	case length <= 1<<10:
		return record
	case length <= 4<<10:
		return int64(record + 4<<10 - length)
	}
	return int64(record + max(16<<10-length, 0))
}

func newStreamMeter(memory, buffered *reservation) *streamMeter {
	return &streamMeter{memory: memory, buffered: buffered, in: frameScanner{skip: clientPrefaceSize}, open: map[uint32]streamCharge{}}
}

func (m *streamMeter) received(p []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.in.scan(p, func(f frameHeader) {
		switch {
		case f.kind == frameHeaders && f.stream > m.newest:
			m.newest = f.stream
			m.open[f.stream] = streamCharge{}
			m.charge(f.stream, streamCharge{fixed: int64(streamBytes + f.length)})
		case f.kind == frameReset:
			m.closeStream(f.stream)
		case f.kind == frameContinuation:
			m.charge(f.stream, streamCharge{fixed: int64(f.length)})
		case f.kind == frameData:
			m.charge(f.stream, streamCharge{data: int64(f.length), overhead: frameOverhead(f.length)})
		}
	})
}

func (m *streamMeter) sent(p []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.out.scan(p, func(f frameHeader) {
		if f.kind == frameReset || f.kind == frameHeaders && f.flags&flagEndStream != 0 {
			m.closeStream(f.stream)
		}
	})
}

// opened reserves more bytes for the stream whose headers gRPC has just read, and returns its ID.
func (m *streamMeter) opened(bytes int) uint32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.charge(m.newest, streamCharge{fixed: int64(bytes)})
	return m.newest
}

// consumed returns the bytes of a message that has left gRPC's buffers, but never more than the stream was charged.
func (m *streamMeter) consumed(stream uint32, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.open[stream]; c.data > 0 {
		data := min(int64(bytes), c.data)
		m.charge(stream, streamCharge{data: -data, overhead: -c.overhead * data / c.data})
	}
}

func (m *streamMeter) charge(stream uint32, more streamCharge) {
	if c, ok := m.open[stream]; ok {
		m.open[stream] = streamCharge{c.fixed + more.fixed, c.data + more.data, c.overhead + more.overhead}
		m.memory.add(more.total())
		m.buffered.add(more.data + more.overhead)
	}
}

func (m *streamMeter) closeStream(stream uint32) {
	c := m.open[stream]
	m.memory.add(-c.total())
	m.buffered.add(-c.data - c.overhead)
	delete(m.open, stream)
}

type frameHeader struct {
	length      int
	kind, flags byte
	stream      uint32
}

// frameScanner finds the frame headers in one direction of a connection.
type frameScanner struct {
	skip   int // bytes before the next header
	header [frameHeaderSize]byte
	filled int
}

func (s *frameScanner) scan(p []byte, found func(frameHeader)) {
	for len(p) > s.skip {
		n := copy(s.header[s.filled:], p[s.skip:])
		p, s.skip = p[s.skip+n:], 0
		if s.filled += n; s.filled == frameHeaderSize {
			h := s.header[:]
			s.filled, s.skip = 0, int(binary.BigEndian.Uint32(h)>>8)
			found(frameHeader{length: s.skip, kind: h[3], flags: h[4], stream: binary.BigEndian.Uint32(h[5:]) &^ (1 << 31)})
		}
	}
	s.skip -= len(p)
}

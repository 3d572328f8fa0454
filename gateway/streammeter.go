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

	frameHeaders  = 1
	frameReset    = 3
	frameWindow   = 8
	flagEndStream = 1
)

// streamMeter reserves what a client sends on each HTTP/2 stream until the stream
// closes. gRPC buffers incomplete messages without telling the application, so
// the meter reads the frame headers that pass on the connection.
type streamMeter struct {
	memory *reservation

	mu      sync.Mutex
	in, out frameScanner
	newest  uint32           // stream ID
	open    map[uint32]int64 // bytes reserved; bounded by the budget
}

func newStreamMeter(memory *reservation) *streamMeter {
	return &streamMeter{memory: memory, in: frameScanner{skip: clientPrefaceSize}, open: map[uint32]int64{}}
}

func (m *streamMeter) received(p []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.in.scan(p, func(f frameHeader) {
		switch {
		case f.kind == frameHeaders && f.stream > m.newest:
			m.newest = f.stream
			m.charge(f.stream, streamBytes+f.length)
		case f.kind == frameReset:
			m.closeStream(f.stream)
		case f.kind != frameWindow && m.open[f.stream] > 0:
			m.charge(f.stream, f.length)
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

func (m *streamMeter) charge(stream uint32, bytes int) {
	m.open[stream] += int64(bytes)
	m.memory.add(int64(bytes))
}

func (m *streamMeter) closeStream(stream uint32) {
	m.memory.add(-m.open[stream])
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

package transport

import (
	"bufio"
	"encoding/binary"
	"io"
	"sync"
)

// Most connections of a large cluster are idle, so they borrow their buffers.
var (
	spareWriters = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, writeBuffer) }}
	spareReaders = sync.Pool{New: func() any { return new([readBuffer]byte) }}
)

// pooledWriter is a bufio.Writer that has a buffer only from a Write until the next Flush.
type pooledWriter struct {
	to     io.Writer
	buffer *bufio.Writer
}

// Write implements io.Writer.
func (w *pooledWriter) Write(b []byte) (int, error) {
	if w.buffer == nil {
		w.buffer = spareWriters.Get().(*bufio.Writer)
		w.buffer.Reset(w.to)
	}
	return w.buffer.Write(b)
}

// Flush writes what is buffered, and gives the buffer back.
func (w *pooledWriter) Flush() error {
	if w.buffer == nil {
		return nil
	}
	err := w.buffer.Flush()
	w.buffer.Reset(nil)
	spareWriters.Put(w.buffer)
	w.buffer = nil
	return err
}

// pooledReader reads ahead like a bufio.Reader, but has no buffer while it waits for bytes.
type pooledReader struct {
	from   io.Reader
	buffer *[readBuffer]byte // nil while unread is empty, or in first
	first  [1]byte
	unread []byte
}

// peek waits for the next byte, and leaves it unread.
func (r *pooledReader) peek() (byte, error) {
	if len(r.unread) == 0 {
		if _, err := io.ReadFull(r.from, r.first[:]); err != nil {
			return 0, err
		}
		r.unread = r.first[:]
	}
	return r.unread[0], nil
}

// Read implements io.Reader. It is for bytes that have been promised, and may wait with a buffer.
func (r *pooledReader) Read(b []byte) (n int, err error) {
	if len(r.unread) == 0 {
		if len(b) >= readBuffer {
			return r.from.Read(b)
		}
		r.buffer = spareReaders.Get().(*[readBuffer]byte)
		if n, err = r.from.Read(r.buffer[:]); n > 0 {
			err = nil // TLS repeats its errors
		}
		r.unread = r.buffer[:n]
	}
	n = copy(b, r.unread)
	if r.unread = r.unread[n:]; len(r.unread) == 0 && r.buffer != nil {
		spareReaders.Put(r.buffer)
		r.buffer, r.unread = nil, nil
	}
	return n, err
}

// holdsFrame reports whether the next frame can be read without waiting or failing.
func (r *pooledReader) holdsFrame() bool {
	if len(r.unread) <= headerBytes {
		return false
	}
	length := binary.BigEndian.Uint32(r.unread)
	return length > 0 && length <= uint32(len(r.unread)-headerBytes)
}

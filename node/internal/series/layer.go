package series

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/klauspost/compress/flate"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// A layer is layerMagic and a DEFLATE stream of changes in ascending order. Each is:
//
//	kind, plus removedBit | bytes shared with the previous key | length, rest of the key | length, value
//
// The first is one byte, and the other numbers are varints.
const (
	layerMagic = "tagma backup layer 1\n"
	removedBit = 0x80

	maxValue    = 1 << 30
	bufferBytes = 64 << 10
)

// change sets or removes an entry.
type change struct {
	engine.Entry
	removed bool
}

// size is roughly the bytes that an entry takes before compression.
func size(x *engine.Entry) int64 { return int64(4+len(x.Key)) + int64(min(x.Length(), maxValue)) }

// layerWriter encodes a layer. Compressing and writing it take as long as reading its rows, so another
// goroutine does that. The caller must call close, which ends the goroutine and returns the first error.
type layerWriter struct {
	out       *bufio.Writer // into pipe
	pipe      *io.PipeWriter
	result    chan error // of the goroutine
	last, buf []byte
}

func newLayerWriter(to io.Writer) (*layerWriter, error) {
	if _, err := io.WriteString(to, layerMagic); err != nil {
		return nil, err
	}
	plain, pipe := io.Pipe()
	w := &layerWriter{out: bufio.NewWriterSize(pipe, bufferBytes), pipe: pipe, result: make(chan error, 1)}
	go func() {
		err := compress(to, plain)
		plain.CloseWithError(err)
		w.result <- err
	}()
	return w, nil
}

// add returns false once it has learned of a failed write.
func (w *layerWriter) add(x *engine.Entry, removed bool) bool {
	shared, kind, value := shape.Shared(w.last, x.Key), byte(x.Kind), x.Value
	if removed {
		kind, value = byte(min(x.Kind, engine.EntryRow))|removedBit, nil // a cache knows a row by its digest
	}
	w.buf = binary.AppendUvarint(append(w.buf[:0], kind), uint64(shared))
	w.buf = append(binary.AppendUvarint(w.buf, uint64(len(x.Key)-shared)), x.Key[shared:]...)
	w.buf = binary.AppendUvarint(w.buf, uint64(len(value)))
	w.last = append(w.last[:0], x.Key...)
	_, errKey := w.out.Write(w.buf)
	_, errValue := w.out.Write(value)
	return errKey == nil && errValue == nil
}

func (w *layerWriter) close() error {
	flushed := cmp.Or(w.out.Flush(), w.pipe.Close())
	return cmp.Or(<-w.result, flushed)
}

var errLayer = errors.New("is not a valid layer")

// layerReader decodes a layer that need not be trusted.
type layerReader struct {
	change        // the current one, without its value
	unread int    // bytes of that value
	spare  []byte // memory for the next key
	in     *bufio.Reader
}

func newLayerReader(from io.Reader) (*layerReader, error) {
	buffered, magic := bufio.NewReaderSize(from, bufferBytes), make([]byte, len(layerMagic))
	if _, err := io.ReadFull(buffered, magic); err != nil || string(magic) != layerMagic {
		return nil, errFormat
	}
	return &layerReader{in: bufio.NewReader(flate.NewReader(buffered))}, nil
}

// next reads a change up to its value, and reports whether there was one.
func (r *layerReader) next() (bool, error) {
	if _, err := r.in.Discard(r.unread); err != nil {
		return false, errLayer
	}
	kind, err := r.in.ReadByte()
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	x := change{engine.Entry{Kind: engine.EntryKind(kind &^ removedBit)}, kind&removedBit != 0}
	shared, ok := r.number(len(r.Key))
	if ok = ok && err == nil && x.Kind < engine.EntryKinds; ok {
		r.unread, ok = r.number(engine.MaxEntryKey - shared)
	}
	if ok {
		x.Key, ok = r.appendUnread(append(r.spare[:0], r.Key[:shared]...))
	}
	if ok {
		r.unread, ok = r.number(maxValue)
	}
	if !ok || len(x.Key) == 0 || x.Compare(&r.Entry) <= 0 || x.removed && r.unread > 0 {
		return false, errLayer
	}
	r.spare, r.change = r.Key, x
	return true, nil
}

func (r *layerReader) number(limit int) (int, bool) {
	n, err := binary.ReadUvarint(r.in)
	return int(min(n, uint64(limit))), err == nil && n <= uint64(limit)
}

// appendUnread reads the bytes that a length has announced. Memory grows with the bytes read, not with the length.
func (r *layerReader) appendUnread(to []byte) (_ []byte, ok bool) {
	for ok = true; ok && r.unread > 0; {
		step := min(r.unread, bufferBytes)
		to = slices.Grow(to, step)[:len(to)+step]
		_, err := io.ReadFull(r.in, to[len(to)-step:])
		ok, r.unread = err == nil, r.unread-step
	}
	return to, ok
}

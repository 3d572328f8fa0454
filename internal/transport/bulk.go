package transport

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A bulk frame travels in pieces, between which other frames pass. A piece has the header
// of a frame, with flags in the two highest bits.
const (
	pieceFlag  = 1 << 31
	lastFlag   = 1 << 30
	pieceBytes = readBuffer - headerBytes // with its header, one TLS record
)

// bulkLane holds the frames of a queue that others may overtake. The queue's mutex guards it.
type bulkLane struct {
	frames [][]byte // oldest first; bounded with the queue
	taken  int      // bytes of frames[0]
}

// holds reports whether this very slice waits or is partly written.
func (b *bulkLane) holds(frame []byte) bool {
	return slices.ContainsFunc(b.frames, func(f []byte) bool { return &f[0] == &frame[0] && len(f) == len(frame) })
}

// offer is push for a frame that may be overtaken. It takes the bulk lane unless it is
// small, or can leave at once.
func (q *queue) offer(frame []byte) bool {
	cost := frameCost(frame)
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return false
	case len(frame) > pieceBytes && q.bulk.holds(frame):
		return true
	case q.full(cost): // T3
		q.refuse(1)
		return false
	case len(frame) <= pieceBytes || q.cost+cost <= chunkBytes:
		q.frames.Push(frame)
		q.waits.short.Push(q.waits.now())
	default:
		q.bulk.frames = append(q.bulk.frames, frame)
		q.waits.bulk.Push(q.waits.now())
	}
	q.charge(cost)
	return true
}

// takePiece returns up to pieceBytes of the oldest bulk frame, or nil.
func (q *queue) takePiece() (piece []byte, last bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := &q.bulk
	if len(b.frames) == 0 {
		return nil, false
	}
	frame := b.frames[0]
	piece = frame[b.taken:min(b.taken+pieceBytes, len(frame))]
	if b.taken += len(piece); b.taken < len(frame) {
		return piece, false
	}
	b.frames, b.taken = slices.Delete(b.frames, 0, 1), 0
	q.batch += frameCost(frame) // given back with the batch
	q.waits.take(&q.waits.bulk)
	return piece, true
}

// writeBulk writes one piece.
func (c *conn) writeBulk() (wrote bool, err error) {
	piece, last := c.queue.takePiece()
	if piece == nil {
		return false, nil
	}
	header := uint32(len(piece)) | pieceFlag
	if last {
		header |= lastFlag
	}
	binary.BigEndian.PutUint32(c.header[:], header)
	if _, err = c.out.Write(c.header[:]); err == nil {
		_, err = c.out.Write(piece)
	}
	if err == nil {
		err = c.out.Flush()
	}
	return true, err
}

var sparePieces = sync.Pool{New: func() any { return new([pieceBytes]byte) }}

// assembly is the bulk frame that a connection is reading.
type assembly struct {
	pieces [][]byte
	size   int // at most MaxFrame
}

// read takes the piece whose header is next in r, and returns the frame after its last piece.
// Every piece but the last is full, which bounds their number. admit is as for readFrame.
func (a *assembly) read(r io.Reader, header []byte, admit func(length int) bool) ([]byte, error) {
	if _, err := io.ReadFull(r, header[:headerBytes]); err != nil {
		return nil, err
	}
	word := binary.BigEndian.Uint32(header)
	length, last := int(word&^(pieceFlag|lastFlag)), word&lastFlag != 0
	if length == 0 || length > pieceBytes || length < pieceBytes && !last || a.size+length > MaxFrame {
		return nil, fmt.Errorf("%w: a piece of %d bytes after %d", errFrameLength, length, a.size)
	}
	if !admit(max(a.size+length, pieceBytes)) {
		return nil, net.ErrClosed
	}
	piece := sparePieces.Get().(*[pieceBytes]byte)[:length]
	if err := readPromised(r, piece); err != nil {
		return nil, err
	}
	if a.pieces, a.size = append(a.pieces, piece), a.size+length; !last {
		return nil, nil
	}
	frame := bytes.Join(a.pieces, nil)
	for _, p := range a.pieces {
		sparePieces.Put((*[pieceBytes]byte)(p[:pieceBytes]))
	}
	*a = assembly{}
	return frame, nil
}

// slowFrame is how long a frame must have been arriving before Inbox.Arriving tells of it.
const slowFrame = 20 * time.Millisecond

// arrivals collects which keys are sending frames that arrive slowly.
type arrivals struct {
	some atomic.Bool
	mu   sync.Mutex
	took map[Key]time.Duration // at most one for each key that has connected
}

func (a *arrivals) note(key Key, took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.took == nil {
		a.took = map[Key]time.Duration{}
	}
	a.took[key] = max(a.took[key], took)
	a.some.Store(true)
}

// Arriving calls tell for each key from which bytes have come, since the last call, of a
// frame that took 20 ms or longer to arrive. took is how long it has taken so far. The
// receiver can so tell a slow link from a silent sender.
func (in *Inbox) Arriving(tell func(key Key, took time.Duration)) {
	a := &in.arrivals
	if !a.some.Swap(false) {
		return
	}
	a.mu.Lock()
	all := a.took
	a.took = nil
	a.mu.Unlock()
	for key, took := range all {
		tell(key, took)
	}
}

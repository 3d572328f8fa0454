package transport

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
)

const (
	// maxQueue bounds the frames that wait to be written, in frameCost, on one
	// link; on all that a server accepted of one key, together.
	maxQueue = 32 << 20
	// A writer takes frames in batches, so that it locks the queue once for
	// many; a batch is small, so that room is made as soon as bytes are written.
	batchFrames = 128
	batchBytes  = chunkBytes
)

// queue holds the frames that one connection has still to write. It is made
// open; the zero value is not usable.
type queue struct {
	mu      sync.Mutex
	more    sync.Cond
	frames  flow.FIFO[[]byte]
	bulk    bulkLane
	cost    int  // of the frames waiting and of the batch being written
	batch   int  // the part of cost that is being written
	dropped int  // frames refused since the last report
	woken   bool // the writer is to look, whatever waits
	closed  bool
	room    *room // shared with others; nil: none

	refused uint64 // frames, ever
	waits   waits
}

// room is what the queues of the connections of one key have together.
type room struct{ cost atomic.Int64 }

// share makes q use the room of its key.
func (q *queue) share(r *room) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.room = r
}

// charge adds to the cost, or takes from it. The caller holds q.mu.
func (q *queue) charge(cost int) {
	q.cost += cost
	if q.room != nil {
		q.room.cost.Add(int64(cost))
	}
}

// full tells whether a cost is too much. A connection for which nothing waits always
// takes a little, whatever the key's others hold. The caller holds q.mu.
func (q *queue) full(cost int) bool {
	have := q.cost
	if q.room != nil {
		have = int(q.room.cost.Load())
	}
	return exceeds(maxQueue, have, cost, q.cost == 0)
}

// idle reports whether no frame waits. The caller holds q.mu.
func (q *queue) idle() bool { return q.frames.Len() == 0 && len(q.bulk.frames) == 0 }

func (q *queue) init() { q.more.L, q.waits.born = &q.mu, time.Now() }

// refuse counts frames that do not fit. The caller holds q.mu.
func (q *queue) refuse(frames int) {
	q.dropped += frames
	q.refused += uint64(frames)
}

// push appends all frames, or none if the queue is closed or they do not fit.
// It never blocks, and does not wake the writer.
func (q *queue) push(frames [][]byte) bool {
	cost := 0
	for _, frame := range frames {
		cost += frameCost(frame)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	if q.full(cost) { // T3
		q.refuse(len(frames))
		return false
	}
	now := q.waits.now()
	for _, frame := range frames {
		q.frames.Push(frame)
		q.waits.short.Push(now)
	}
	q.charge(cost)
	return true
}

// wake wakes the writer if anything waits for it, or always.
func (q *queue) wake(always bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if always || !q.idle() || q.dropped > 0 {
		q.woken = true
		q.more.Signal()
	}
}

// take appends the next batch to into, oldest frame first, and gives back the
// room of the batch before. It returns into as it is if nothing waits. Only who
// holds conn.writing takes (T2).
func (q *queue) take(into [][]byte) [][]byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.pop(into, batchBytes)
}

// takeFew takes all that waits if it is no more than a chunk, else nothing.
func (q *queue) takeFew(into [][]byte) [][]byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.cost > chunkBytes {
		return into
	}
	return q.pop(into, chunkBytes)
}

func (q *queue) pop(into [][]byte, enough int) [][]byte {
	q.release()
	for n := 0; n < batchFrames && q.batch < enough && q.frames.Len() > 0; n++ {
		frame := q.frames.Pop()
		q.waits.take(&q.waits.short)
		q.batch += frameCost(frame)
		into = append(into, frame)
	}
	return into
}

// written gives back the room of the batch that was taken.
func (q *queue) written() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.release()
}

// release is written for a caller that holds q.mu.
func (q *queue) release() {
	q.charge(-q.batch)
	q.batch = 0
	q.waits.written()
}

// wait is for the writer that has found the queue empty and written all it
// took. It blocks until a frame waits or, if frames have been refused and the
// queue is indeed empty, returns at once how many. open is false once the queue
// is closed.
func (q *queue) wait() (dropped int, open bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.idle() && q.dropped == 0 && !q.woken && !q.closed {
		q.more.Wait()
	}
	q.woken = false
	if q.idle() {
		dropped, q.dropped = q.dropped, 0
	}
	return dropped, !q.closed
}

// close drops what waits: a link may be kept long after its connection.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.frames, q.bulk, q.waits = flow.FIFO[[]byte]{}, bulkLane{}, waits{born: q.waits.born}
	q.charge(-q.cost)
	q.batch = 0
	q.more.Broadcast()
}

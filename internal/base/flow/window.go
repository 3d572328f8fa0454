package flow

import "cmp"

// Bounds of a Window, in bytes.
const (
	MinWindow     = 32 << 10
	initialWindow = 128 << 10
)

// A Window lets messages queue for half the path's own latency, within these bounds in ticks.
const (
	minQueueing = 10
	maxQueueing = 25
)

// maxProbe is the latency, in ticks, above which a Window does not risk doubling it.
const maxProbe = 100

// Window limits the bytes in flight to what the path delivers in its own latency plus
// a short queueing delay. Whatever exceeds it waits at its source, where it can still be
// reordered or refused. The zero value is a new path.
//
// A long message can take longer than a short one although nothing queues: a request above MinWindow
// is ordered only once a quorum holds it. Between continents that round exceeds the allowed queueing
// delay. So a Window learns how much longer they take, and allows for up to twice the path's latency.
type Window struct {
	size     int    // 0: initialWindow
	base     uint64 // latency without own queueing, in ticks; 0: unknown
	longBase uint64 // the least latency of a long message since the last probe; 0: unknown
	inFlight int
	floor    int // see SetFloor
}

// Sample is what a Window must know of a message when that is delivered.
type Sample struct {
	size  int
	ahead int  // bytes in flight once it was sent, itself included
	probe bool // its latency is that of the path, however long
}

// Size returns the present limit.
func (w *Window) Size() int {
	if w.size == 0 {
		return max(initialWindow, w.floor)
	}
	return max(w.size, w.floor)
}

// SetFloor keeps the limit at or above size bytes, whatever the latency.
func (w *Window) SetFloor(size int) { w.floor = size }

// InFlight returns the bytes that were sent and have not ended.
func (w *Window) InFlight() int { return w.inFlight }

// Admits reports whether a message may be sent now. One that is alone always may.
func (w *Window) Admits(size int) bool { return w.inFlight == 0 || w.inFlight+size <= w.Size() }

// Sent counts a message as in flight. indivisible says that it could not have been smaller.
func (w *Window) Sent(size int, indivisible bool) Sample {
	alone := w.inFlight == 0
	w.inFlight += size
	return Sample{size, w.inFlight, alone && (indivisible || size <= MinWindow)}
}

// Ended frees the bytes of a message, whether or not it was delivered.
func (w *Window) Ended(s Sample) { w.inFlight -= s.size }

// Delivered learns from a message's latency. By Little's law, the bytes that were in flight
// with it, divided by that latency, are the path's rate.
func (w *Window) Delivered(s Sample, ticks uint64) {
	ticks = max(ticks, 1)
	base := w.learnBase(s, ticks)
	target, size := base+min(max(base/2, minQueueing), maxQueueing), w.Size()
	fits := int(uint64(s.ahead) * target / ticks)
	if ticks <= min((base+target)/2, maxProbe) { // no queue shows: only one more message can tell whether there is room
		fits = max(fits, s.ahead+s.size)
	}
	if ticks <= target {
		w.size = max(size, min(fits, 2*max(size, s.ahead)))
	} else {
		w.size = max(min(fits, size), size/2, MinWindow)
	}
}

// learnBase notes a message's latency, and returns that of its kind without own queueing.
func (w *Window) learnBase(s Sample, ticks uint64) uint64 {
	if s.probe { // the path may have changed
		w.base, w.longBase = 0, 0
	}
	w.base = min(ticks, cmp.Or(w.base, ticks))
	if s.size <= MinWindow {
		return w.base
	}
	w.longBase = min(ticks, cmp.Or(w.longBase, ticks))
	// The quickest may have had tentative replies, which save a round that the others take. It may also have met a queue.
	return w.base + min(2*(w.longBase-w.base), w.base)
}

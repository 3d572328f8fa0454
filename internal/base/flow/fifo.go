package flow

// FIFO is a ring that grows by doubling: in the steady state it allocates
// nothing. Its users bound what they put into it.
type FIFO[T any] struct {
	ring []T // length 0 or a power of two
	head int // index of the oldest
	n    int // how many are in it
}

// KeptRing is the most places an empty fifo keeps; a larger ring is the mark of
// a burst and is given back. The rings of a connection count towards transport.LinkBytes.
const KeptRing = 128

// Push adds a value at the end.
func (f *FIFO[T]) Push(v T) {
	if f.n == len(f.ring) {
		grown := make([]T, max(8, 2*f.n))
		copied := copy(grown, f.ring[f.head:])
		copy(grown[copied:], f.ring[:f.head])
		f.ring, f.head = grown, 0
	}
	f.ring[(f.head+f.n)&(len(f.ring)-1)] = v
	f.n++
}

// Pop removes the oldest; the fifo must not be empty.
func (f *FIFO[T]) Pop() T {
	var zero T
	v := f.ring[f.head]
	f.ring[f.head] = zero // the ring must not keep a frame alive
	f.head = (f.head + 1) & (len(f.ring) - 1)
	f.n--
	if f.n == 0 && len(f.ring) > KeptRing {
		f.ring, f.head = nil, 0
	}
	return v
}

// Oldest returns the value that Pop would remove.
func (f *FIFO[T]) Oldest() T { return f.ring[f.head] }

// Len counts the values in it.
func (f *FIFO[T]) Len() int { return f.n }

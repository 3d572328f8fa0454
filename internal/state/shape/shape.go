package shape

import "bytes"

// Bounds of a node.
const (
	// MaxKey is the longest key, in bytes.
	MaxKey = 64 << 10

	MaxEntries = 48
	MinEntries = 4
	// EntrySize is what an entry weighs in addition to its key or separator.
	EntrySize = 4 + 32 + 8
	// MaxWeight bounds a node that has enough entries to be split.
	MaxWeight = 2 * MinEntries * (8<<10 + EntrySize)

	// A node below both of these is joined with a neighbour.
	ThinEntries = MaxEntries / 3
	ThinWeight  = MaxWeight / 4

	// MaxLevel bounds the level of a root: 2*4^31 rows are 2^63.
	MaxLevel = 31
)

// Full reports whether a node must be split.
func Full(entries, weight int) bool {
	return entries > MaxEntries || entries >= 2*MinEntries && weight > MaxWeight
}

// Thin reports whether a changed node must be joined with a neighbour.
func Thin(entries, weight int) bool {
	return entries < MinEntries || entries < ThinEntries && weight < ThinWeight
}

// Split divides count entries into nodes that are not full and returns the end of each.
// An inner node does not store the separator of its first child.
//
// If Split divides at all, each node has at least MinEntries entries, and none is thin
// unless a key is longer than 8 KiB: a half weighs at least half of MaxWeight less two
// such entries, which is a quarter.
func Split(count int, inner bool, keyLength func(i int) int) (ends []int) {
	w := weights{make([]int, count+1), inner}
	for i := range count {
		w.sums[i+1] = w.sums[i] + EntrySize + keyLength(i)
	}
	return w.halve(nil, 0, count)
}

type weights struct {
	sums  []int // sums[i] is the weight of the first i entries
	inner bool
}

// node returns the weight of a node with the entries [from, to).
func (w *weights) node(from, to int) int {
	if w.inner {
		return w.sums[to] - w.sums[from+1] + EntrySize
	}
	return w.sums[to] - w.sums[from]
}

func (w *weights) halve(ends []int, from, to int) []int {
	weight := w.node(from, to)
	if !Full(to-from, weight) {
		return append(ends, to)
	}
	middle := from + (to-from)/2
	if weight > MaxWeight {
		middle = from + MinEntries
		for middle < to-MinEntries && 2*w.node(from, middle) < weight {
			middle++
		}
	}
	return w.halve(w.halve(ends, from, middle), middle, to)
}

// Separator returns a copy of the shortest prefix of right that sorts after left.
func Separator(left, right []byte) []byte { return bytes.Clone(right[:Shared(left, right)+1]) }

// Shared returns the length of the common prefix of two keys.
func Shared(left, right []byte) int {
	n := 0
	for n+8 <= min(len(left), len(right)) && [8]byte(left[n:]) == [8]byte(right[n:]) {
		n += 8
	}
	for n < len(left) && n < len(right) && left[n] == right[n] {
		n++
	}
	return n
}

package twophase

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// maxFootprint is how many keys a stored footprint has. The others of a larger part get no place in the queue.
const maxFootprint = 256

// footprint is the hashes of some keys, ascending. The lowest bit says that a key is written.
// Equal hashes of different keys only make somebody wait.
type footprint []uint64

func (f *footprint) Code(c *codec.Coder) { codec.List(c, f, maxFootprint, codec.Number) }

func footprintOf(keys []Key) footprint {
	f := make(footprint, len(keys))
	for i, k := range keys {
		f[i] = shortHash(k.Name) &^ 1
		if k.Write {
			f[i] |= 1
		}
	}
	slices.Sort(f)
	return f
}

func (f footprint) stored() footprint { return f[:min(len(f), maxFootprint)] }

func (f footprint) has(key uint64) bool {
	_, found := slices.BinarySearch(f, key)
	return found
}

// overlaps reports whether two footprints share a key.
func (f footprint) overlaps(other footprint) bool {
	return slices.ContainsFunc(f, func(key uint64) bool { return other.has(key) || other.has(key^1) })
}

// writesTo reports whether f writes a key of another footprint.
func (f footprint) writesTo(other footprint) bool {
	return slices.ContainsFunc(other, func(key uint64) bool { return f.has(key | 1) })
}

// excludes reports whether one of two footprints writes a key of the other.
func (f footprint) excludes(other footprint) bool {
	if len(other) < len(f) {
		f, other = other, f
	}
	return slices.ContainsFunc(f, func(key uint64) bool { return other.has(key|1) || other.has(key^1) })
}

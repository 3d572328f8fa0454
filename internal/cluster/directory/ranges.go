package directory

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Space is the number of positions in the hash space.
const Space = 1 << 32

// MaxRanges bounds the ranges of a group, and MaxMoveRanges those of a move.
const (
	MaxRanges     = 4096
	MaxMoveRanges = 64
)

// Position returns a keyspace's place in the hash space: the first 32 bits of its SHA-256.
func Position(keyspace []byte) uint64 {
	sum := sha256.Sum256(keyspace)
	return uint64(binary.BigEndian.Uint32(sum[:]))
}

// Range is the positions Lo ≤ p < Hi.
type Range struct {
	Lo uint64 `json:"lo"`
	Hi uint64 `json:"hi"`
}

// Code implements codec.Value.
func (r *Range) Code(c *codec.Coder) { codec.Numbers(c, &r.Lo, &r.Hi) }

// Compare orders the range against a position; 0 means that it contains it.
func (r Range) Compare(position uint64) int {
	switch {
	case r.Hi <= position:
		return -1
	case r.Lo > position:
		return 1
	}
	return 0
}

// Ranges is a set of positions: ascending, non-empty ranges with gaps between them.
// Its methods do not change it.
type Ranges []Range

// Everything returns the whole hash space.
func Everything() Ranges { return Ranges{{0, Space}} }

// Code implements codec.Value.
func (s *Ranges) Code(c *codec.Coder) {
	codec.List(c, s, MaxRanges, (*Range).Code)
	c.Require(s.Valid())
}

// Valid reports whether the set is in canonical form.
func (s Ranges) Valid() bool {
	for i, r := range s {
		if r.Lo >= r.Hi || r.Hi > Space || i > 0 && s[i-1].Hi >= r.Lo {
			return false
		}
	}
	return true
}

// Digest identifies the set.
func (s Ranges) Digest() wire.Digest { return sha256.Sum256(codec.Encode(&s)) }

// Has reports whether the set contains a position.
func (s Ranges) Has(position uint64) bool {
	_, found := slices.BinarySearchFunc(s, position, Range.Compare)
	return found
}

// Size returns the number of positions.
func (s Ranges) Size() (size uint64) {
	for _, r := range s {
		size += r.Hi - r.Lo
	}
	return size
}

// Union returns the positions in either set. The operands need not be canonical.
func (s Ranges) Union(other Ranges) (out Ranges) {
	all := slices.DeleteFunc(slices.Concat(s, other), func(r Range) bool { return r.Lo >= r.Hi })
	slices.SortFunc(all, func(a, b Range) int { return cmp.Compare(a.Lo, b.Lo) })
	for _, r := range all {
		if last := len(out) - 1; last >= 0 && r.Lo <= out[last].Hi {
			out[last].Hi = max(out[last].Hi, r.Hi)
		} else {
			out = append(out, r)
		}
	}
	return out
}

// Without returns the positions that are not in other.
func (s Ranges) Without(other Ranges) (out Ranges) {
	for _, r := range s {
		at, _ := slices.BinarySearchFunc(other, r.Lo, Range.Compare)
		for ; at < len(other) && other[at].Lo < r.Hi; at++ {
			if other[at].Lo > r.Lo {
				out = append(out, Range{r.Lo, other[at].Lo})
			}
			r.Lo = other[at].Hi
		}
		if r.Lo < r.Hi {
			out = append(out, r)
		}
	}
	return out
}

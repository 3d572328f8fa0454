package packed

import (
	"bytes"
	"math/bits"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// filter is a Bloom filter of a leaf's keys, so that looking for an absent key rarely
// reads the leaf. It leaves out the last filterTail bytes of each key, which are a version
// or the like, because a lookup may not know them.
//
// Filters are not stored. They follow the cached copy of the leaves' parent, and are lost
// with it until the leaves are written again.
type filter [filterSize]byte

const (
	filterSize = 32 // about 3% false positives for a leaf of 33 rows
	filterTail = 16
)

// unknownFilter excludes nothing.
var unknownFilter = bytes.Repeat([]byte{0xff}, filterSize)

// probes returns four bit numbers, one in each byte, for a key of which a prefix and the length are known.
func probes(prefix []byte, length int) uint32 {
	return rowstore.Checksum(prefix[:max(length-filterTail, 0)])
}

// newFilter returns nil if most keys differ only in their tails, so that it would tell little.
func newFilter(rows []entry) *filter {
	var f filter
	for i := range rows {
		p := probes(rows[i].key, len(rows[i].key))
		for range 4 {
			f[uint8(p)/8] |= 1 << (p % 8)
			p >>= 8
		}
	}
	set := 0
	for _, b := range f {
		set += bits.OnesCount8(b)
	}
	if set < len(rows) {
		return nil
	}
	return new(f)
}

func (f *filter) excludes(p uint32) bool {
	for range 4 {
		if f[uint8(p)/8]&(1<<(p%8)) == 0 {
			return true
		}
		p >>= 8
	}
	return false
}

// appendFilters appends a filter for each child, or nothing if none of them has one.
func appendFilters(b []byte, children []entry) []byte {
	start, useful := len(b), false
	for i := range children {
		if f := children[i].filter; f != nil {
			b, useful = append(b, f[:]...), true
		} else {
			b = append(b, unknownFilter...)
		}
	}
	if !useful {
		return b[:start]
	}
	return b
}

// childFilter returns the filter of a child, or nil.
func (n *node) childFilter(i int) *filter {
	if len(n.filters) == 0 {
		return nil
	}
	return (*filter)(n.filters[filterSize*i:])
}

// Lacks reports whether a tree is known to have no key that continues prefix with exactly
// rest bytes. It reads no leaf, and leaves the cursor without a row.
func (c *Cursor) Lacks(r Ref, prefix []byte, rest int) bool {
	if c.start(r); r.Level == 0 || rest < 0 || rest > filterTail {
		return false
	}
	for f := c.enter(r); f != nil; f = c.enter(f.child(f.at)) {
		if f.at = f.search(prefix); f.at+1 < f.count {
			if c.key = f.appendKey(c.key[:0], f.at+1); bytes.HasPrefix(c.key, prefix) {
				return false // the key could be under the next child too
			}
		}
		if f.ref.Level == 1 {
			leaf := f.childFilter(f.at)
			return leaf != nil && leaf.excludes(probes(prefix, len(prefix)+rest))
		}
	}
	return false
}

package engine

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tagma-db/tagma/internal/state/packed"
)

// gaps caches key ranges that hold only deletions. A scan pays for the rows that it
// returns, not for the deletions that it skips, so without the cache a client could
// delete many rows and then make every replica skip them again and again for free.
type gaps struct {
	list   []gap  // ascending and disjoint, at most maxGaps
	victim uint64 // generator that chooses what to evict
}

// gap is the keys in [lo, hi).
type gap struct{ lo, hi []byte }

const (
	maxGaps  = 1024
	gapSteps = 32 // deletions that make a range worth caching
)

// search returns the first gap that ends after key, and whether it contains key.
func (g *gaps) search(key []byte) (at int, inside bool) {
	at = sort.Search(len(g.list), func(i int) bool { return bytes.Compare(g.list[i].hi, key) > 0 })
	return at, at < len(g.list) && bytes.Compare(g.list[at].lo, key) <= 0
}

// fill splits the gap in which a row has been written.
func (g *gaps) fill(key []byte) {
	if at, inside := g.search(key); inside {
		parts := []gap{{g.list[at].lo, bytes.Clone(key)}, {successor(key), g.list[at].hi}}
		g.replace(at, at+1, slices.DeleteFunc(parts, func(x gap) bool { return bytes.Equal(x.lo, x.hi) })...)
	}
}

// add merges a gap with those that it overlaps.
func (g *gaps) add(x gap) {
	from, inside := g.search(x.lo)
	if inside {
		x.lo = g.list[from].lo
	}
	to, inside := g.search(x.hi)
	if inside {
		x.hi, to = g.list[to].hi, to+1
	}
	g.replace(from, to, x)
}

// replace evicts pseudo-randomly, which a cyclic access pattern does not defeat.
func (g *gaps) replace(from, to int, with ...gap) {
	g.victim = g.victim*6364136223846793005 + uint64(2*from+1)
	if g.list = slices.Replace(g.list, from, to, with...); len(g.list) > maxGaps {
		at := int(g.victim >> 40 % maxGaps)
		g.list = slices.Delete(g.list, at, at+1)
	}
}

// skip moves m past deletions, and reports whether it then stands on a row in [lo, hi).
func (g *gaps) skip(m *merger, lo, hi []byte) (found bool) {
	var first, last []byte
	steps := 0
	for ; m.key != nil && (m.back && bytes.Compare(m.key, lo) >= 0 || !m.back && bytes.Compare(m.key, hi) < 0); steps++ {
		if found = m.length() != packed.Deleted; found {
			break
		}
		if last = append(last[:0], m.key...); first == nil {
			first = bytes.Clone(last)
		}
		if at, inside := g.search(m.key); !inside {
			m.step()
		} else if steps += gapSteps / 2; m.back {
			m.seek(g.list[at].lo, true)
		} else {
			m.seek(g.list[at].hi, false)
		}
	}
	if steps > gapSteps && m.back {
		g.add(gap{last, successor(first)})
	} else if steps > gapSteps {
		g.add(gap{first, successor(last)})
	}
	return found
}

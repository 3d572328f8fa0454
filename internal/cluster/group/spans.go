package group

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Clock is the lease clock of some keyspaces: max(floor, running time − offset).
// The zero value is running time; see timeline.
type Clock struct{ floor, offset int64 }

// At returns the clock's reading at a running time.
func (c Clock) At(agreed int64) int64 { return max(c.floor, agreed-c.offset) }

// When returns a running time by which the clock has reached a deadline; 0 for 0.
func (c Clock) When(deadline int64) int64 {
	if deadline <= c.floor {
		return deadline
	}
	return max(deadline, deadline+c.offset) // the sum may overflow
}

// span is a served range with its clock.
type span struct {
	directory.Range
	Clock
}

// spans are ascending and disjoint.
type spans []span

// A move that could take a group beyond maxSpans is cancelled.
const (
	maxSpans     = 1 << 16
	maxMoveSpans = 1 << 14
)

func (s *spans) Code(c *codec.Coder) {
	codec.List(c, s, 2*maxSpans, func(x *span, c *codec.Coder) {
		x.Code(c)
		codec.Numbers(c, &x.floor, &x.offset)
	})
}

// at returns the clock of a position, and whether a span has it.
func (s spans) at(position uint64) (Clock, bool) {
	i, ok := slices.BinarySearchFunc(s, position, span.Compare)
	if !ok {
		return Clock{}, false
	}
	return s[i].Clock, true
}

func (s spans) ranges() (all directory.Ranges) {
	for _, x := range s {
		all = append(all, x.Range)
	}
	return all.Union(nil)
}

func (s spans) without(ranges directory.Ranges) (out spans) {
	for _, x := range s {
		for _, r := range (directory.Ranges{x.Range}).Without(ranges) {
			out = append(out, span{r, x.Clock})
		}
	}
	return out
}

func (s spans) with(other spans) spans {
	all := slices.Concat(s, other)
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.Lo, b.Lo) })
	return all
}

// cover returns spans for exactly the ranges, with the clocks that s has there.
func (s spans) cover(ranges directory.Ranges) spans {
	var added spans
	for _, r := range ranges.Without(s.ranges()) {
		added = append(added, span{Range: r})
	}
	return s.without(directory.Everything().Without(ranges)).with(added)
}

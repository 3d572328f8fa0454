package subscription

import (
	"bytes"
	"cmp"

	"github.com/tagma-db/tagma/internal/state/changes"
)

// index finds the streams whose spans overlap some keys, in time that is logarithmic in the number
// of spans for each one that it finds. It is an AVL tree, ordered by the spans' lower ends, in which
// each node also knows the highest upper end below it. Clients choose the keys, so the balance must
// not depend on them. The nil index is empty.
type index struct {
	span        changes.Span
	stream      *stream
	left, right *index
	highest     changes.Span // only its upper end counts
	height      int
}

func (x *index) depth() int {
	if x == nil {
		return 0
	}
	return x.height
}

// compare orders a span of a stream against the node's. A stream's spans have distinct lower ends.
func (x *index) compare(span changes.Span, s *stream) int {
	return cmp.Or(bytes.Compare(span.Lo, x.span.Lo), cmp.Compare(s.number, x.stream.number))
}

// insert returns the tree with one more span.
func (x *index) insert(span changes.Span, s *stream) *index {
	switch {
	case x == nil:
		x = &index{span: span, stream: s}
	case x.compare(span, s) < 0:
		x.left = x.left.insert(span, s)
	default:
		x.right = x.right.insert(span, s)
	}
	return x.balance()
}

// remove returns the tree without a span, which must be in it.
func (x *index) remove(span changes.Span, s *stream) *index {
	switch order := x.compare(span, s); {
	case order < 0:
		x.left = x.left.remove(span, s)
	case order > 0:
		x.right = x.right.remove(span, s)
	case x.right == nil:
		return x.left
	default:
		next := x.right
		for next.left != nil {
			next = next.left
		}
		x.span, x.stream = next.span, next.stream
		x.right = x.right.remove(x.span, x.stream)
	}
	return x.balance()
}

// balance returns the subtree after one of its children has changed.
func (x *index) balance() *index {
	switch lean := x.left.depth() - x.right.depth(); {
	case lean > 1:
		if x.left.right.depth() > x.left.left.depth() {
			x.left = x.left.rotateLeft()
		}
		return x.rotateRight()
	case lean < -1:
		if x.right.left.depth() > x.right.right.depth() {
			x.right = x.right.rotateRight()
		}
		return x.rotateLeft()
	}
	return x.update()
}

func (x *index) rotateLeft() *index {
	top := x.right
	x.right = top.left
	top.left = x.update()
	return top.update()
}

func (x *index) rotateRight() *index {
	top := x.left
	x.left = top.right
	top.right = x.update()
	return top.update()
}

func (x *index) update() *index {
	x.height, x.highest = 1+max(x.left.depth(), x.right.depth()), x.span
	for _, child := range [...]*index{x.left, x.right} {
		if child != nil && changes.CompareEnds(child.highest.Hi, x.highest.Hi) > 0 {
			x.highest = child.highest
		}
	}
	return x
}

// containing appends the streams that select a key, each once.
func (x *index) containing(key []byte, found []*stream) []*stream {
	return x.search(key, func(lo []byte) bool { return bytes.Compare(lo, key) <= 0 }, found)
}

// overlapping appends the stream of each span that shares a key with the given one.
func (x *index) overlapping(keys changes.Span, found []*stream) []*stream {
	return x.search(keys.Lo, keys.EndsAfter, found)
}

// search appends the stream of each span that ends after a key and begins early enough.
func (x *index) search(key []byte, earlyEnough func(lo []byte) bool, found []*stream) []*stream {
	for ; x != nil && x.highest.EndsAfter(key); x = x.right {
		found = x.left.search(key, earlyEnough, found)
		if !earlyEnough(x.span.Lo) {
			break
		}
		if x.span.EndsAfter(key) {
			found = append(found, x.stream)
		}
	}
	return found
}

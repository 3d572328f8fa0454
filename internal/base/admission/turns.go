package admission

import (
	"iter"
	"slices"
)

// shortLane is the most items that a lane shifts when its oldest leaves. Shifting lets it reuse its array.
const shortLane = 32

// Turns is a queue that serves owners in rotation, and each owner's items in the order of arrival. An owner joins
// the rotation at the back, goes there again each time it is served, and leaves with its last item. So the oldest item
// of an owner waits for at most one item of each other owner, however many those have.
//
// For example, A pushes a1, a2 and a3, and then B pushes b1. They are served as a1, b1, a2, a3.
//
// Its user bounds what it puts in. The zero value is empty.
type Turns[O comparable, T any] struct {
	byOwner map[O]*lane[O, T] // none is empty
	front   *lane[O, T]       // of a ring of the same, in the order of their turns
	spare   *lane[O, T]       // the last that became empty, so that a queue which keeps up allocates nothing
	items   int
}

type lane[O comparable, T any] struct {
	owner      O
	items      []T // oldest first
	prev, next *lane[O, T]
}

// Push adds an item behind the others of its owner.
func (q *Turns[O, T]) Push(owner O, item T) {
	l := q.byOwner[owner]
	if l == nil {
		if q.byOwner == nil {
			q.byOwner = map[O]*lane[O, T]{}
		}
		if l, q.spare = q.spare, nil; l == nil {
			l = new(lane[O, T])
		}
		l.owner, q.byOwner[owner] = owner, l
		q.link(l)
	}
	l.items = append(l.items, item)
	q.items++
}

// Pop serves the oldest item of the owner whose turn it is. The queue must not be empty.
func (q *Turns[O, T]) Pop() T { return q.serve(q.front, 0) }

// Serve removes the item at a position in Of(owner), and uses up that owner's turn. Owners that it passes
// keep their places.
func (q *Turns[O, T]) Serve(owner O, at int) T { return q.serve(q.byOwner[owner], at) }

// Remove is like Serve, but the owner keeps its place if it has more items.
func (q *Turns[O, T]) Remove(owner O, at int) T { return q.remove(q.byOwner[owner], at) }

// RemoveFunc removes the items for which gone reports true, and uses up no turn. gone must not change the queue.
func (q *Turns[O, T]) RemoveFunc(gone func(*T) bool) {
	l := q.front
	for range len(q.byOwner) {
		next, kept := l.next, 0
		for at := range l.items {
			if !gone(&l.items[at]) {
				l.items[kept] = l.items[at]
				kept++
			}
		}
		for len(l.items) > kept {
			q.remove(l, len(l.items)-1)
		}
		l = next
	}
}

// Of returns the items of an owner, oldest first. The slice is valid until the queue changes.
func (q *Turns[O, T]) Of(owner O) []T {
	if l := q.byOwner[owner]; l != nil {
		return l.items
	}
	return nil
}

// All yields the owners in the order of their turns, with their items. A loop that changes the queue must then end.
func (q *Turns[O, T]) All() iter.Seq2[O, []T] {
	return func(yield func(O, []T) bool) {
		l := q.front
		for range len(q.byOwner) {
			if !yield(l.owner, l.items) {
				return
			}
			l = l.next
		}
	}
}

// Len counts the items.
func (q *Turns[O, T]) Len() int { return q.items }

// Owners counts the owners that have an item.
func (q *Turns[O, T]) Owners() int { return len(q.byOwner) }

func (q *Turns[O, T]) serve(l *lane[O, T], at int) T {
	q.unlink(l)
	q.link(l)
	return q.remove(l, at)
}

func (q *Turns[O, T]) remove(l *lane[O, T], at int) T {
	item := l.items[at]
	q.items--
	if at == 0 && len(l.items) > shortLane {
		clear(l.items[:1])
		l.items = l.items[1:]
	} else {
		l.items = slices.Delete(l.items, at, at+1)
	}
	if len(l.items) == 0 {
		q.unlink(l)
		delete(q.byOwner, l.owner)
		if cap(l.items) <= shortLane {
			*l = lane[O, T]{items: l.items}
			q.spare = l
		}
	}
	return item
}

// link puts a lane at the back of the ring.
func (q *Turns[O, T]) link(l *lane[O, T]) {
	if q.front == nil {
		q.front, l.prev, l.next = l, l, l
		return
	}
	l.prev, l.next = q.front.prev, q.front
	l.prev.next, l.next.prev = l, l
}

func (q *Turns[O, T]) unlink(l *lane[O, T]) {
	l.prev.next, l.next.prev = l.next, l.prev
	if l.next == l {
		q.front = nil
	} else if q.front == l {
		q.front = l.next
	}
}

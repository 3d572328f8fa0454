package service

import (
	"fmt"
	"iter"

	"github.com/tagma-db/tagma/service/internal/typed"
)

// Map is a stored map whose keys are in their natural order.
//
// A key is an integer, a string, a boolean, a byte array, or a struct of those, which sorts by one
// field after the other. The type of the keys can never change.
type Map[K comparable, V any] struct {
	keys   keyCodec[K]
	values valueCodec[V]
}

// NewMap declares a map. Its name is part of the stored rows, so it must never change.
func NewMap[K comparable, V any](name string) Map[K, V] {
	return Map[K, V]{newKeyCodec[K](rowMap, name), newValueCodec[V](name)}
}

// Get returns the value of a key, and whether there is one. The value is a copy: Set it to change it.
func (m Map[K, V]) Get(v View, key K) (value V, ok bool) {
	stored, ok := v.state().get(m.keys.encode(v.state(), key))
	if !ok {
		return value, false
	}
	return m.values.decode(v.state(), stored), true
}

// Set stores a value under a key.
func (m Map[K, V]) Set(tx *Tx, key K, value V) {
	tx.set(m.keys.encode(tx.state(), key), m.values.encode(tx.state(), value, maxValueBytes))
}

// Delete removes a key, which need not exist.
func (m Map[K, V]) Delete(tx *Tx, key K) { tx.delete(m.keys.encode(tx.state(), key)) }

// All yields the entries in ascending order of their keys. The loop may write to the map, and then sees
// its changes to later keys. Bound the loop if clients can make the map large, because it blocks the replica.
func (m Map[K, V]) All(v View) iter.Seq2[K, V] { return m.scan(v.state(), m.keys.prefix) }

// From is [Map.All] for the keys that are not below first.
func (m Map[K, V]) From(v View, first K) iter.Seq2[K, V] {
	return m.scan(v.state(), m.keys.encode(v.state(), first))
}

func (m Map[K, V]) scan(v *view, lo []byte) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for key, value := range v.scan(m.keys.prefix, lo) {
			if !yield(m.keys.decode(v, key[len(m.keys.prefix):]), m.values.decode(v, value)) {
				return
			}
		}
	}
}

// Counter is a stored number, which starts at 0. A restore takes it back with all other state, so use
// [Tx.NewToken] for numbers that must never repeat.
type Counter struct{ key []byte }

// NewCounter declares a counter. Its name is part of the stored rows, so it must never change.
func NewCounter(name string) Counter { return Counter{rowPrefix(rowCounter, name)} }

// Get returns the number.
func (c Counter) Get(v View) int64 {
	stored, _ := v.state().get(c.key)
	return int64(uint64At(stored, 0))
}

// Add adds delta, which may be negative, and returns the sum. An overflow ends the call with [ErrTooLarge].
func (c Counter) Add(tx *Tx, delta int64) int64 {
	old := c.Get(tx)
	sum := old + delta
	if sum > old != (delta > 0) {
		tx.abort(ErrTooLarge)
	}
	tx.set(c.key, appendUint64(nil, uint64(sum)))
	return sum
}

// Queue is a stored first-in, first-out queue.
type Queue[T any] struct {
	prefix []byte // also the key of its bounds
	values valueCodec[T]
}

// NewQueue declares a queue. Its name is part of the stored rows, so it must never change.
func NewQueue[T any](name string) Queue[T] {
	return Queue[T]{rowPrefix(rowQueue, name), newValueCodec[T](name)}
}

// bounds returns the index of the oldest value, and that of the next to be pushed.
func (q Queue[T]) bounds(v View) (first, next uint64) {
	stored, _ := v.state().get(q.prefix)
	return uint64At(stored, 0), uint64At(stored, 1)
}

// Push adds a value at the end.
func (q Queue[T]) Push(tx *Tx, value T) {
	first, next := q.bounds(tx)
	tx.set(appendUint64(q.prefix, next), q.values.encode(tx.state(), value, maxValueBytes))
	tx.set(q.prefix, appendUint64(nil, first, next+1))
}

// Pop removes and returns the oldest value. It reports false if the queue is empty.
func (q Queue[T]) Pop(tx *Tx) (value T, ok bool) {
	first, next := q.bounds(tx)
	if first == next {
		return value, false
	}
	key := appendUint64(q.prefix, first)
	stored, _ := tx.get(key)
	value = q.values.decode(tx.state(), stored)
	tx.delete(key)
	tx.set(q.prefix, appendUint64(nil, first+1, next))
	return value, true
}

// Len returns the number of values, without reading them.
func (q Queue[T]) Len(v View) int {
	first, next := q.bounds(v)
	return int(next - first)
}

// All yields the values, the oldest first. The loop may push and pop, and then sees what it has pushed.
func (q Queue[T]) All(v View) iter.Seq[T] {
	return func(yield func(T) bool) {
		first, _ := q.bounds(v)
		for _, stored := range v.state().scan(q.prefix, appendUint64(q.prefix, first)) {
			if !yield(q.values.decode(v.state(), stored)) {
				return
			}
		}
	}
}

// keyCodec and valueCodec end the handler if they fail.
type keyCodec[K comparable] struct {
	typed.Key[K]
	name   string
	prefix []byte
}

func newKeyCodec[K comparable](kind byte, name string) keyCodec[K] {
	return keyCodec[K]{supported(name, typed.NewKey[K]), name, rowPrefix(kind, name)}
}

// encode returns the key of a row.
func (c keyCodec[K]) encode(v *view, key K) []byte {
	encoded := c.Append(c.prefix, key)
	if len(encoded)-len(c.prefix) > maxKeyBytes {
		v.abort(ErrTooLarge)
	}
	return encoded
}

// decode takes what follows the prefix.
func (c keyCodec[K]) decode(v *view, encoded []byte) K {
	key, err := c.Decode(encoded)
	if err != nil {
		v.abort(fmt.Errorf("reading %q: %w", c.name, err))
	}
	return key
}

type valueCodec[T any] struct {
	typed.Value[T]
	name string
}

func newValueCodec[T any](name string) valueCodec[T] {
	return valueCodec[T]{supported(checkName(name), typed.NewValue[T]), name}
}

func (c valueCodec[T]) encode(v *view, value T, maxBytes int) []byte {
	return c.appendTo(nil, v, value, maxBytes)
}

func (c valueCodec[T]) appendTo(to []byte, v *view, value T, maxBytes int) []byte {
	encoded, err := c.Append(to, value, v.version)
	if err != nil || len(encoded)-len(to) > maxBytes {
		v.abort(ErrTooLarge)
	}
	return encoded
}

func (c valueCodec[T]) decode(v *view, stored []byte) T {
	value, err := c.Decode(stored)
	if err != nil {
		v.abort(fmt.Errorf("reading %q: %w", c.name, err))
	}
	return value
}

package disksort

import (
	"maps"
	"slices"
)

// KeyOverhead estimates the bytes of a value and its place in a map.
const KeyOverhead = 200

// Map has a value for each key. V must have a fixed size, and exported fields, for encoding/binary.
// The zero value is ready to use, and must be closed.
type Map[V any] struct {
	Scratch // has the runs; the caller may append other data

	keys map[string]*V // since the last run
	held int           // the estimated memory of keys, in bytes
	runs []Extent      // oldest first
}

// Get returns the value of a key, or nil unless it was added since the last run.
func (m *Map[V]) Get(key []byte) *V { return m.keys[string(key)] }

// Add adds a key for which Get returns nil. The caller may change the value until the next run.
func (m *Map[V]) Add(key []byte, value *V) {
	if m.keys == nil {
		m.keys = map[string]*V{}
	}
	m.keys[string(key)] = value
	m.held += len(key) + KeyOverhead
}

// Spilled reports whether there is a run, so that Get may miss a key.
func (m *Map[V]) Spilled() bool { return len(m.runs) > 0 }

// Spill moves the keys into a new run if they take at least limit bytes of memory.
func (m *Map[V]) Spill(limit int) error {
	if m.held < limit {
		return nil
	}
	run, err := writeRun(&m.Scratch, m.inMemory())
	if err != nil {
		return err
	}
	m.runs, m.held = append(m.runs, run), 0
	clear(m.keys)
	return nil
}

func (m *Map[V]) inMemory() sorted[V] {
	keys := slices.Sorted(maps.Keys(m.keys))
	return func() (string, *V, error) {
		if len(keys) == 0 {
			return "", nil, nil
		}
		key := keys[0]
		keys = keys[1:]
		return key, m.keys[key], nil
	}
}

// Each yields every key once, in ascending order, until yield fails. join folds a later value of a key into an
// earlier one, and must be associative.
func (m *Map[V]) Each(join func(earlier, later *V), yield func(key string, value *V) error) error {
	if err := m.flush(); err != nil {
		return err
	}
	parts := make([]sorted[V], 0, len(m.runs)+1)
	for _, run := range m.runs {
		parts = append(parts, readRun[V](&m.Scratch, run))
	}
	for next := merge(append(parts, m.inMemory()), join); ; {
		key, value, err := next()
		if err != nil || value == nil {
			return err
		}
		if err := yield(key, value); err != nil {
			return err
		}
	}
}

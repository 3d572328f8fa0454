package overlay

import "sync"

// Memo computes the value of each key once, also for concurrent callers. It holds builds and control runs.
type Memo[K comparable, V any] struct{ values sync.Map }

// Get returns the key's value, and calls compute if it is the first to ask.
func (m *Memo[K, V]) Get(key K, compute func() V) V {
	once, _ := m.values.LoadOrStore(key, sync.OnceValue(compute))
	return once.(func() V)()
}

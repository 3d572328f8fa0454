package transport

import (
	"maps"
	"time"
)

// rate is a rate limit: a burst of turns at once, and then one for each gap.
type rate struct {
	gap   time.Duration
	burst int
}

// gate is the token bucket of a rate limit. The zero value has its whole burst.
type gate struct {
	next time.Time // when the next turn may begin; a time in the past stands for turns that are saved up
}

// open reports whether a turn may begin now.
func (g *gate) open(now time.Time) bool { return !g.next.After(now) }

// saved returns the value of next at which a gate has its whole burst.
func (r rate) saved(now time.Time) time.Time { return now.Add(-time.Duration(r.burst) * r.gap) }

// take charges a turn, even if the gate is not open.
func (g *gate) take(now time.Time, r rate) {
	if saved := r.saved(now); g.next.Before(saved) {
		g.next = saved
	}
	g.next = g.next.Add(r.gap)
}

// refund undoes take.
func (g *gate) refund(r rate) { g.next = g.next.Add(-r.gap) }

// charge takes so many turns, but keeps the gate closed for no longer than maxDebt.
func (g *gate) charge(now time.Time, r rate, turns int, maxDebt time.Duration) {
	for ; turns > 0 && !g.next.Add(r.gap).After(now.Add(maxDebt)); turns-- {
		g.take(now, r)
	}
}

// enter takes a turn and tells how long to wait for it; false if that would be longer than patience.
func (g *gate) enter(now time.Time, r rate, patience time.Duration) (wait time.Duration, ok bool) {
	if wait = g.next.Sub(now); wait > patience {
		return 0, false
	}
	g.take(now, r)
	return max(wait, 0), true
}

// sparse is a map that forgets the entries which have become equal to new ones. It looks for
// those whenever it has doubled, so it holds at most twice as many entries as matter.
type sparse[K comparable, V any] struct {
	entries map[K]*V
	kept    int // by the last sweep
}

// get returns the entry of a key, and adds a zero one if necessary.
func (m *sparse[K, V]) get(key K, unused func(*V) bool) *V {
	if v := m.entries[key]; v != nil {
		return v
	}
	if m.entries == nil {
		m.entries = map[K]*V{}
	}
	if len(m.entries) >= 2*m.kept {
		maps.DeleteFunc(m.entries, func(_ K, v *V) bool { return unused(v) })
		m.kept = len(m.entries)
	}
	v := new(V)
	m.entries[key] = v
	return v
}

// gates has a gate for each key. All must be used with the same rate.
type gates[K comparable] struct{ sparse[K, gate] }

func (g *gates[K]) of(key K, now time.Time, r rate) *gate {
	return g.get(key, func(x *gate) bool { return !x.next.After(r.saved(now)) })
}

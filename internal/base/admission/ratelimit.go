package admission

import (
	"maps"
	"time"
)

// Rate is a rate limit: a burst of turns at once, and then one for each gap.
type Rate struct {
	Gap   time.Duration
	Burst int
}

// Limiter is the token bucket of a Rate. The zero value has its whole burst.
type Limiter struct {
	next time.Time // when the next turn may begin; a time in the past stands for turns that are saved up
}

// Open reports whether a turn may begin now.
func (l *Limiter) Open(now time.Time) bool { return !l.next.After(now) }

// saved returns the value of next at which a Limiter has its whole burst.
func (r Rate) saved(now time.Time) time.Time { return now.Add(-time.Duration(r.Burst) * r.Gap) }

// take charges a turn, even if the Limiter is not open.
func (l *Limiter) take(now time.Time, r Rate) { l.next = later(l.next, r.saved(now)).Add(r.Gap) }

// refund undoes take.
func (l *Limiter) refund(r Rate) { l.next = l.next.Add(-r.Gap) }

// Charge takes so many turns, but keeps the Limiter closed for no longer than maxDebt.
func (l *Limiter) Charge(now time.Time, r Rate, turns int, maxDebt time.Duration) {
	for ; turns > 0 && !l.next.Add(r.Gap).After(now.Add(maxDebt)); turns-- {
		l.take(now, r)
	}
}

// Enter takes a turn and tells how long to wait for it. It reports false if that would be longer than patience.
func (l *Limiter) Enter(now time.Time, r Rate, patience time.Duration) (wait time.Duration, ok bool) {
	if wait = l.next.Sub(now); wait > patience {
		return 0, false
	}
	l.take(now, r)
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

// Len counts the entries that are kept.
func (m *sparse[K, V]) Len() int { return len(m.entries) }

// Limiters has a Limiter for each key. All must be used with the same Rate.
type Limiters[K comparable] struct{ sparse[K, Limiter] }

// Of returns the Limiter of a key.
func (ls *Limiters[K]) Of(key K, now time.Time, r Rate) *Limiter {
	return ls.get(key, func(l *Limiter) bool { return !l.next.After(r.saved(now)) })
}

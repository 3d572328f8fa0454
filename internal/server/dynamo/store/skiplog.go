package store

import (
	"sync"
	"time"
)

// skipsPerMinute bounds the warnings about rows that are no items, which every scan and sweep meets again.
const skipsPerMinute = 10

// skipLog counts those warnings.
type skipLog struct {
	mu    sync.Mutex
	began time.Time // of the present minute
	lines int
}

// take reports whether there may be another warning, and counts it.
func (l *skipLog) take() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.began) >= time.Minute {
		l.began, l.lines = time.Now(), 0
	}
	l.lines++
	return l.lines <= skipsPerMinute
}

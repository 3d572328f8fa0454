package storage

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// mergeQueue is a pebble.DBForCompaction whose merges all take the same time.
type mergeQueue struct {
	optional bool
	duration time.Duration
	began    time.Time

	mu     sync.Mutex
	left   int
	starts []time.Duration // after began
}

func (*mergeQueue) GetAllowedWithoutPermission() int { return 1 }

func (q *mergeQueue) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.left > 0, pebble.WaitingCompaction{Optional: q.optional}
}

func (q *mergeQueue) Schedule(grant pebble.CompactionGrantHandle) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.left, q.starts = q.left-1, append(q.starts, time.Since(q.began))
	time.AfterFunc(q.duration, grant.Done)
	return true
}

func TestOptionalMergesArePaced(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		optional                    bool
		duration, urgentAt, closeAt time.Duration
		want                        []time.Duration
	}{
		"necessary":              {false, 200 * ms, time.Hour, time.Hour, []time.Duration{0, 200 * ms}},
		"optional":               {true, 200 * ms, time.Hour, time.Hour, []time.Duration{100 * ms, 10_300 * ms}},
		"long":                   {true, 9000 * ms, time.Hour, time.Hour, []time.Duration{100 * ms, 39_100 * ms}},
		"the disk fills":         {true, 200 * ms, time.Second, time.Hour, []time.Duration{100 * ms, time.Second}},
		"closed during the rest": {true, 200 * ms, time.Hour, 950 * ms, []time.Duration{100 * ms}},
		"closed during a merge":  {false, 200 * ms, time.Hour, 50 * ms, []time.Duration{0}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := &mergeQueue{optional: c.optional, duration: c.duration, began: time.Now(), left: 2}
				p := newMergePacer(func() bool { return time.Since(q.began) >= c.urgentAt })
				p.Register(1, q)
				p.TrySchedule()
				<-time.After(c.closeAt)
				p.Unregister()
				p.TrySchedule()
				synctest.Wait()
				if !slices.Equal(q.starts, c.want) {
					t.Errorf("merges started at %v, want %v", q.starts, c.want)
				}
			})
		})
	}
}

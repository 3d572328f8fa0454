package store

import (
	"context"
	"sync/atomic"
	"time"
)

// clockAge is how long a reading of the cluster's time is used.
const clockAge = time.Minute

// clock follows the cluster's time, so that a gateway whose own is wrong lets nothing expire early.
type clock struct{ last atomic.Pointer[reading] }

type reading struct{ cluster, local time.Time }

// now returns the cluster's time. It adds to the last reading only what the monotonic clock has measured since.
func (s *Store) now(ctx context.Context, t *Table) (time.Time, error) {
	if r := s.clock.last.Load(); r != nil && time.Since(r.local) < clockAge {
		return r.cluster.Add(time.Since(r.local)), nil
	}
	route, err := t.rows.Route(schemaKey)
	if err != nil {
		return time.Time{}, err
	}
	now, err := route.Now(ctx)
	if err == nil {
		s.clock.last.Store(&reading{now, time.Now()})
	}
	return now, err
}

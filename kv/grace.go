package kv

// An outage that is too short to restart every TTL can still swallow a keep-alive. From protocol 5,
// a check that is only a little late therefore starts a grace period, in which no lease expires
// that was alive at the check before.
//
// For example, a lease of 5 s is renewed at 0, and the quorum is away from 2.4 s to 5.4 s. The last
// check ran at 2 s, so nothing that ends after 2 s expires before 7.1 s. The keep-alive that has
// waited since 2.5 s executes in that time.
//
// Times are milliseconds of the lease clock.
const (
	// Checks are more frequent in a lease's last checkInterval, which a holder that renews in time never
	// reaches. An outage that they miss leaves a lease of MinTTL at least two of these intervals.
	finalCheckInterval = 250

	minGrace = 1000
	// maxOverdue limits all grace periods of a lease together, so that a primary cannot keep it by
	// stalling. It covers the longest outage that restarts no TTL.
	maxOverdue = outageDelay + outageGrace
)

// grace defers the expiry of the leases that end between its two times. The zero value defers none.
type grace struct{ start, end int64 }

// expiry returns when a lease with some end expires.
func (g grace) expiry(end int64) int64 {
	if end <= g.start {
		return end
	}
	return max(end, min(g.end, end+maxOverdue))
}

// horizon returns the latest end of a lease that has expired by now. It never goes back from one
// check to the next, so no lease returns.
func (g grace) horizon(now int64) int64 {
	if now >= g.end {
		return now
	}
	return max(g.start, now-maxOverdue)
}

// afterOutage returns the grace period that follows an outage between two checks. It grows with
// the outage, because the holders have backed off.
func (g grace) afterOutage(last, now int64) grace {
	return grace{g.horizon(last), max(g.end, now+min(max(minGrace, (now-last)/2), outageGrace))}
}

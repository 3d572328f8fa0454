package kv

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/wire"
)

// From protocol 2, leases survive an outage. A group with a quorum calls Expire
// when it is due, so a call that comes much too late shows that holders could
// not renew either. Each lease then starts its TTL again, but only once per
// keep-alive, so that a primary cannot keep it for ever by stalling.
//
// Times are milliseconds of the lease clock.
const (
	outageDelay = 4000 // lateness that counts as an outage; grace.go covers shorter ones
	outageGrace = 2000 // added to the TTL, for holders to reconnect

	// Expire is also due every checkInterval during the last checkWindow of a
	// lease, which detects an outage that ends just before the lease would.
	checkInterval = 1000
	checkWindow   = 10_000
)

// leaseChecks is the row that detects outages. It is zero until the first lease
// operation under protocol 2.
//
// One slot extends only a few leases, so others may still be owed their extension when
// the next outage begins. From protocol 3, the earlier outage then moves to a row of its
// own, under the start of the next, until no lease ends by that time.
//
//	checks   7              → last 8, outage start 8, outage end 8, from protocol 5 also grace start 8, grace end 8
//	earlier  7 next start 8 → outage start 8, outage end 8
type leaseChecks struct {
	last    int64 // when the last check ran
	latest  outage
	earlier machine.Rows // nil before protocol 3

	grace    grace
	hasGrace bool // the row was written under protocol 5 or later
}

// horizon returns the time after which the living leases end, as of the last check.
func (c leaseChecks) horizon() int64 { return c.grace.horizon(c.last) }

// outage is a time in which the group executed no check. The zero value extends no lease.
type outage struct{ start, end int64 }

func earlierKey(nextStart int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{tagChecks}, uint64(nextStart))
}

var leaseChecksKey = []byte{tagChecks}

func readLeaseChecks(rows machine.Rows, version int) leaseChecks {
	if !protocol.Has(version, protocol.LeaseOutages) {
		return leaseChecks{}
	}
	value, ok := rows.Get(leaseChecksKey)
	if !ok {
		return leaseChecks{}
	}
	r := wire.NewReader(value)
	c := leaseChecks{last: r.I64(), latest: outage{r.I64(), r.I64()}}
	if r.Left() > 0 {
		c.grace, c.hasGrace = grace{r.I64(), r.I64()}, true
	}
	if r.Done() != nil {
		panic("kv: the row of lease checks is corrupt")
	}
	if protocol.Has(version, protocol.RepeatedOutages) {
		c.earlier = rows
	}
	return c
}

// firstEnd returns the earliest end among the leases with or without keys, or 0.
func firstEnd(rows machine.Rows, held bool) int64 {
	row, _, ok := rows.First(dueKey(held, 0, 0)[:2], 8+8)
	if !ok {
		return 0
	}
	return int64(binary.BigEndian.Uint64(row[2:]))
}

// earliestEnd returns the earliest end of any lease, or 0.
func earliestEnd(rows machine.Rows) int64 {
	end := firstEnd(rows, true)
	if other := firstEnd(rows, false); end == 0 || other != 0 && other < end {
		end = other
	}
	return end
}

// due returns when Expire should run next, or 0.
func (c leaseChecks) due(rows machine.Rows) int64 {
	if c.last == 0 {
		return firstEnd(rows, true)
	}
	end := earliestEnd(rows)
	// Rounding lets the keyspaces of a group share slots.
	next := min(end, (max(c.last, end-checkWindow)/checkInterval+1)*checkInterval)
	if c.hasGrace {
		next = min(next, (max(c.last, end-checkInterval)/finalCheckInterval+1)*finalCheckInterval)
	}
	return max(next, min(c.grace.end, c.grace.expiry(end))) // a grace period needs no checks
}

// outageBefore returns the last outage that began before a lease's end, if it is known.
func (c leaseChecks) outageBefore(end int64) (o outage) {
	if end > c.latest.start || c.earlier == nil {
		return c.latest
	}
	c.earlier.Scan(earlierKey(end), []byte{tagChecks + 1}, func(_, value []byte) bool {
		r := wire.NewReader(value)
		if o = (outage{r.I64(), r.I64()}); r.Done() != nil {
			panic("kv: the row of an earlier outage is corrupt")
		}
		return false
	})
	return o
}

// deadline returns the end of a lease, including the extension that it is owed.
func (c leaseChecks) deadline(l lease) int64 {
	if l.extended {
		return l.end
	}
	if o, renewed := c.outageBefore(l.end), l.end-1000*l.ttl; renewed < o.end && l.end > o.start {
		return o.end + 1000*l.ttl + outageGrace
	}
	return l.end
}

// alive judges by the last check, because a lease that is merely overdue may yet
// be extended, and one that was reported as expired must never come back.
func (c leaseChecks) alive(l lease, now int64) bool {
	if c.last == 0 {
		return l.end > now
	}
	return c.deadline(l) > c.horizon()
}

func (s *store) leaseChecks() leaseChecks { return readLeaseChecks(s.rows, s.protocol) }

// checkLeases records that the group works now. It precedes every change to the
// end of a lease, which could hide that Expire is late.
func (s *store) checkLeases() {
	c := s.leaseChecks()
	if !protocol.Has(s.protocol, protocol.LeaseOutages) || s.now <= c.last {
		return
	}
	s.dropEarlierOutage()
	graceful := protocol.Has(s.protocol, protocol.ShortOutages)
	if c.late(s.rows, s.now, outageDelay, outageDelay) {
		c.keepLatest()
		c.latest = outage{c.horizon(), s.now}
	} else if graceful && c.late(s.rows, s.now, 2*finalCheckInterval, finalCheckInterval) {
		c.grace = c.grace.afterOutage(c.last, s.now)
	}
	var w wire.Writer
	w.I64(s.now)
	w.I64(c.latest.start)
	w.I64(c.latest.end)
	if graceful {
		w.I64(c.grace.start)
		w.I64(c.grace.end)
	}
	s.rows.Set(leaseChecksKey, w.B)
}

// late reports whether the last check was more than gap ago, and the next is overdue by more than delay.
func (c leaseChecks) late(rows machine.Rows, now, gap, delay int64) bool {
	if c.last == 0 || now-c.last <= gap {
		return false
	}
	due := c.due(rows)
	return due != 0 && now-due > delay
}

// expiryHorizon returns the latest end of a lease that is due. It follows checkLeases.
func (s *store) expiryHorizon() int64 {
	if !protocol.Has(s.protocol, protocol.ShortOutages) {
		return s.now // without a read, which would change what an operation costs
	}
	return s.leaseChecks().grace.horizon(s.now)
}

// keepLatest saves the latest outage before the next one replaces it, if an overdue lease needs it.
func (c leaseChecks) keepLatest() {
	if c.earlier == nil || c.latest.end == 0 || earliestEnd(c.earlier) > c.horizon() {
		return
	}
	var w wire.Writer
	w.I64(c.latest.start)
	w.I64(c.latest.end)
	c.earlier.Set(earlierKey(c.horizon()), w.B)
}

// dropEarlierOutage deletes the oldest of the earlier outages once no lease needs it.
func (s *store) dropEarlierOutage() {
	if !protocol.Has(s.protocol, protocol.RepeatedOutages) {
		return
	}
	var nextStart int64
	s.rows.Scan(earlierKey(0), []byte{tagChecks + 1}, func(row, _ []byte) bool {
		nextStart = int64(binary.BigEndian.Uint64(row[1:]))
		return false
	})
	if nextStart == 0 {
		return
	}
	if end := earliestEnd(s.rows); end == 0 || end > nextStart {
		s.rows.Delete(earlierKey(nextStart))
	}
}

// extend gives a due lease the extension that it is owed, if any.
func (s *store) extend(l lease) bool {
	old := l
	if l.end = s.leaseChecks().deadline(l); l.end <= s.expiryHorizon() {
		return false
	}
	l.extended = true
	l.write(s.rows, &old)
	return true
}

package kv

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// From protocol 2, leases survive an outage. A group with a quorum calls Expire
// when it is due, so a call that comes much too late shows that holders could
// not renew either. Each lease is then extended, but only once per
// keep-alive, so that a primary cannot keep it for ever by stalling.
//
// From protocol 7, a lease ends no sooner than a grace period after the outage. That is its TTL, up to
// fleetGrace, and after a long outage always fleetGrace. So a key on day 29 of 30 still ends on day 30.
// An outage before that version, or one that ends with a restore or a recovery, lets every lease start its TTL again.
//
// Times are milliseconds of the lease clock.
const (
	outageDelay = 4000 // lateness that counts as an outage; grace.go covers shorter ones
	outageGrace = 2000 // added to the TTL, for holders to reconnect

	longOutage = 10_000 // lateness after which holders have backed off, and all reconnect at once
	fleetGrace = 60_000 // for thousands of them to do so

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
//	checks   7              → last 8, outage start 8, outage end 8, from protocol 5 also grace start 8, grace end 8,
//	                          and from protocol 7 restart 8, long 8, unbroken 1
//	earlier  7 next start 8 → outage start 8, outage end 8, and from protocol 7 restart 8, long 8
type leaseChecks struct {
	last    int64 // when the last check ran
	latest  outage
	earlier machine.Rows // nil before protocol 3

	grace    grace
	hasGrace bool // the row was written under protocol 5 or later
	unbroken bool // it was written under protocol 7 or later, and no restore or recovery has followed
	restarts bool // one has followed, so the next check ends an outage however soon it comes
}

// horizon returns the time after which the living leases end, as of the last check.
func (c leaseChecks) horizon() int64 { return c.grace.horizon(c.last) }

// outage is a time in which the group executed no check. The zero value extends no lease.
type outage struct {
	start, end int64

	// The ends of the last outages, this one included, that restarted every TTL and that were long.
	// What those have promised a lease outlasts a later outage.
	restart, long int64
}

// readOutage reads the part that every protocol version writes.
func readOutage(r *wire.Reader) outage {
	start, end := r.I64(), r.I64()
	return outage{start: start, end: end, restart: end}
}

// extend returns the end of a lease that has had no extension since its last keep-alive.
func (o outage) extend(l lease) int64 {
	ttl := 1000 * l.ttl
	renewed := l.end - ttl
	if renewed >= o.end || l.end <= o.start {
		return l.end
	}
	end := max(l.end, o.end+min(ttl+outageGrace, fleetGrace))
	if renewed < o.restart {
		end = max(end, o.restart+ttl+outageGrace)
	}
	if o.long != 0 && renewed < o.long {
		end = max(end, o.long+fleetGrace)
	}
	return end
}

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
	c := leaseChecks{last: r.I64(), latest: readOutage(&r)}
	if r.Left() > 0 {
		c.grace, c.hasGrace = grace{r.I64(), r.I64()}, true
	}
	if r.Left() > 0 {
		c.latest.restart, c.latest.long, c.unbroken = r.I64(), r.I64(), r.Bool()
		c.restarts = !c.unbroken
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
	if c.restarts && end != 0 {
		return c.last + 1
	}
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
		if o = readOutage(&r); r.Left() > 0 {
			o.restart, o.long = r.I64(), r.I64()
		}
		if r.Done() != nil {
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
	return c.outageBefore(l.end).extend(l)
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
	if c.restarts || c.late(s.rows, s.now, outageDelay, outageDelay) {
		c.keepLatest(s.protocol)
		c.latest = c.nextOutage(s.rows, s.now)
	} else if protocol.Has(s.protocol, protocol.ShortOutages) && c.late(s.rows, s.now, 2*finalCheckInterval, finalCheckInterval) {
		c.grace = c.grace.afterOutage(c.last, s.now)
	}
	c.last, c.unbroken = s.now, true
	c.write(s.rows, s.protocol)
}

// nextOutage returns the outage that ends with a late check.
func (c leaseChecks) nextOutage(rows machine.Rows, now int64) outage {
	o := c.latest
	o.start, o.end = c.horizon(), now
	if !c.unbroken {
		o.restart = now
	} else if now-c.due(rows) >= longOutage {
		o.long = now
	}
	return o
}

func (c leaseChecks) write(rows machine.Rows, version int) {
	var w wire.Writer
	w.I64(c.last)
	w.I64(c.latest.start)
	w.I64(c.latest.end)
	if protocol.Has(version, protocol.ShortOutages) {
		w.I64(c.grace.start)
		w.I64(c.grace.end)
	}
	if protocol.Has(version, protocol.BoundedExtensions) {
		w.I64(c.latest.restart)
		w.I64(c.latest.long)
		w.Bool(c.unbroken)
	}
	rows.Set(leaseChecksKey, w.B)
}

// RestartLeases makes the first check after a restore or a recovery restart every TTL. The state
// may lack keep-alives, and holders may first have to find the new cluster.
func (Machine) RestartLeases(rows machine.Rows) {
	version := machine.ProtocolOf(rows)
	if !protocol.Has(version, protocol.BoundedExtensions) || earliestEnd(rows) == 0 {
		return
	}
	c := readLeaseChecks(rows, version)
	c.last = max(c.last, 1) // the row may have been lost to damage
	var passedOver []lease  // they live, but the next outage would not extend them
	rows.Scan([]byte{tagLease}, []byte{tagLease + 1}, func(row, value []byte) bool {
		l := decodeLease(int64(binary.BigEndian.Uint64(row[1:])), value)
		if (l.extended || l.end <= c.horizon()) && c.alive(l, c.last) {
			passedOver = append(passedOver, l)
		}
		return true
	})
	for _, old := range passedOver {
		l := old
		l.end, l.extended = c.deadline(old), false
		l.write(rows, &old)
	}
	c.unbroken = false
	c.write(rows, version)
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
func (c leaseChecks) keepLatest(version int) {
	if c.earlier == nil || c.latest.end == 0 || earliestEnd(c.earlier) > c.horizon() {
		return
	}
	var w wire.Writer
	w.I64(c.latest.start)
	w.I64(c.latest.end)
	if protocol.Has(version, protocol.BoundedExtensions) {
		w.I64(c.latest.restart)
		w.I64(c.latest.long)
	}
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

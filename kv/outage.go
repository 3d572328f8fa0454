package kv

import (
	"encoding/binary"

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
	outageDelay = 4000 // lateness that counts as an outage; a view change takes less
	outageGrace = 2000 // added to the TTL, for holders to reconnect

	// Expire is also due every checkInterval during the last checkWindow of a
	// lease, which detects an outage that ends just before the lease would.
	checkInterval = 1000
	checkWindow   = 10_000
)

// leaseChecks is the row that detects outages. It is zero until the first lease
// operation under protocol 2.
//
//	checks  7 → last 8, outage start 8, outage end 8
type leaseChecks struct {
	last                   int64 // leases that end after this time are alive
	outageStart, outageEnd int64 // of the latest outage
}

var leaseChecksKey = []byte{tagChecks}

func readLeaseChecks(rows machine.Rows, protocol int) leaseChecks {
	if protocol < 2 {
		return leaseChecks{}
	}
	value, ok := rows.Get(leaseChecksKey)
	if !ok {
		return leaseChecks{}
	}
	r := wire.NewReader(value)
	c := leaseChecks{last: r.I64(), outageStart: r.I64(), outageEnd: r.I64()}
	if r.Done() != nil {
		panic("kv: the row of lease checks is corrupt")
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

// due returns when Expire should run next, or 0.
func (c leaseChecks) due(rows machine.Rows) int64 {
	end := firstEnd(rows, true)
	if c.last == 0 {
		return end
	}
	if other := firstEnd(rows, false); end == 0 || other != 0 && other < end {
		end = other
	}
	// Rounding lets the keyspaces of a group share slots.
	return min(end, (max(c.last, end-checkWindow)/checkInterval+1)*checkInterval)
}

// deadline returns the end of a lease, including the extension that it is owed.
func (c leaseChecks) deadline(l lease) int64 {
	if renewed := l.end - 1000*l.ttl; !l.extended && renewed < c.outageEnd && l.end > c.outageStart {
		return c.outageEnd + 1000*l.ttl + outageGrace
	}
	return l.end
}

// alive judges by the last check, because a lease that is merely overdue may yet
// be extended, and one that was reported as expired must never come back.
func (c leaseChecks) alive(l lease, now int64) bool {
	if c.last == 0 {
		return l.end > now
	}
	return c.deadline(l) > c.last
}

func (s *store) leaseChecks() leaseChecks { return readLeaseChecks(s.rows, s.protocol) }

// checkLeases records that the group works now. It precedes every change to the
// end of a lease, which could hide that Expire is late.
func (s *store) checkLeases() {
	c := s.leaseChecks()
	if s.protocol < 2 || s.now <= c.last {
		return
	}
	if c.last != 0 && s.now-c.last > outageDelay {
		if due := c.due(s.rows); due != 0 && s.now-due > outageDelay {
			c.outageStart, c.outageEnd = c.last, s.now
		}
	}
	var w wire.Writer
	w.I64(s.now)
	w.I64(c.outageStart)
	w.I64(c.outageEnd)
	s.rows.Set(leaseChecksKey, w.B)
}

// extend gives a due lease the extension that it is owed, if any.
func (s *store) extend(l lease) bool {
	old := l
	if l.end = s.leaseChecks().deadline(l); l.end <= s.now {
		return false
	}
	l.extended = true
	l.write(s.rows, &old)
	return true
}

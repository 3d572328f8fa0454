package kv

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

const (
	// An operation counts its ranges at once if together they have at most directRows, or each has minDirectRows.
	directRows    = 1 << 14
	minDirectRows = 1 << 10

	maxCounts      = 16 // of a keyspace
	maxOwnerCounts = 8  // of them for one client key and user, and so for one transaction

	// countGrace, in milliseconds, is how long a finished count keeps its place. Clients send a waiting
	// operation again several times a second.
	countGrace = 2000
)

// postponer is rows on which an operation can wait: the replica discards its result, and the client
// sends it again. On other rows, a delete counts at once.
type postponer interface{ Postpone() }

// awaitsCounts reports whether a branch must wait until its long ranges are counted (count.go).
// Otherwise it leaves their counts in s.counted.
func (s *store) awaitsCounts(ops []Op) bool {
	ranges := rangeDeletes(ops)
	if ranges == 0 || ranges > maxPending || s.left < 0 || !protocol.Has(s.protocol, protocol.CountedDeletes) {
		return false
	}
	rows, ok := s.rows.(postponer)
	if !ok {
		return false
	}
	long := s.longRanges(ops, max(directRows/ranges, minDirectRows))
	if len(long) == 0 {
		return false
	}
	ready := s.admitCounts(long) && len(s.pending())+ranges <= maxPending && !slices.ContainsFunc(long, s.inexact)
	if ready && !slices.ContainsFunc(long, s.counts().restartsRunning) {
		s.counted = long
		return false
	}
	s.saveCounts()
	rows.Postpone()
	return true
}

// longRanges returns a stored or a new count for each range delete that would pass more than so many rows.
// It returns none for a transaction whose long ranges are too many or overlap another, which its rows bound,
// or whose short ranges alone exceed its allowance.
func (s *store) longRanges(ops []Op, rows int) (long keyCounts) {
	left := s.allowance(boundless)
	for i, op := range ops {
		if left < 0 {
			return nil
		}
		d, ok := op.(DeleteRange)
		if !ok || d.single() || d.Empty() {
			continue
		}
		c := s.counts().of(d.Interval)
		if c == nil {
			c = &keyCount{keys: d.Interval, next: d.Key}
			passed, skipped := s.extendCount(c, rows)
			if left -= passed; c.finished() && !skipped {
				continue
			}
		}
		if len(long) == maxOwnerCounts || d.overlapsDelete(ops[:i]) || d.overlapsDelete(ops[i+1:]) {
			return nil
		}
		long = append(long, c)
	}
	return long
}

func (op DeleteRange) overlapsDelete(ops []Op) bool {
	return slices.ContainsFunc(ops, func(o Op) bool {
		d, ok := o.(DeleteRange)
		return ok && !d.single() && (d.Contains(op.Key) || op.Contains(d.Key))
	})
}

// admitCounts makes room for all counts of an operation, or reports false. A count that is running,
// or whose client still asks for it, keeps its place.
func (s *store) admitCounts(wanted keyCounts) bool {
	var spare keyCounts
	owner, own, total := s.owner(), 0, len(s.counts())
	for _, c := range wanted {
		stored := slices.Contains(s.counts(), c)
		if !stored {
			total++
		}
		if !stored || c.used || c.owner == owner {
			own++
		}
	}
	for _, c := range s.counts() {
		switch {
		case slices.Contains(wanted, c):
		case c.used || c.finished() && s.now > c.asked+countGrace:
			spare = append(spare, c)
		case c.owner == owner:
			own++
		}
	}
	if total > len(s.counts()) && own > maxOwnerCounts || total-len(spare) > maxCounts {
		return false
	}
	for _, c := range spare[len(spare)-max(total-maxCounts, 0):] { // the oldest may cover the longest range
		s.dropCount(c)
	}
	for _, c := range wanted {
		s.requestCount(c)
	}
	return true
}

// requestCount stores a count, or notes that it is still wanted.
func (s *store) requestCount(c *keyCount) {
	if list := s.counts(); !slices.Contains(list, c) {
		if len(list) > 0 {
			c.serial = list[len(list)-1].serial + 1
		}
		c.owner, s.allCounts = s.owner(), append(list, c)
	}
	if c.used {
		c.owner = s.owner()
	}
	c.asked, c.used, c.changed = s.now, false, true
}

// inexact reports whether a count is unfinished, or may include the keys of a lease that has ended.
func (s *store) inexact(c *keyCount) bool {
	return !c.finished() || c.live > 0 && slices.ContainsFunc(s.pending().affecting(c.keys, s.revision), (*pendingDelete).endsLease)
}

// reserveCounted is reserveRoom for a counted delete, and reports whether its pairs fit. They may lie far
// apart, so it passes no more rows than a transaction. Clients read a refused answer afterwards, in pages.
func (s *store) reserveCounted(c *keyCount, earlier []Op) bool {
	putsKey := func(op Op) bool {
		p, ok := op.(Put)
		return ok && c.keys.Contains(p.Key)
	}
	if c.live == 0 && !slices.ContainsFunc(earlier, putsKey) {
		return true
	}
	later := max(s.left-maxTxnRows, 0)
	s.left -= later
	if s.reserveRoom(c.keys); s.room < 0 || s.left < 0 {
		return false
	}
	s.left += later
	return true
}

// deleteCounted deletes the keys of a finished count.
func (s *store) deleteCounted(op DeleteRange, c *keyCount) DeleteReply {
	reply := DeleteReply{Deleted: c.live}
	c.used, c.changed = true, true
	if c.live == 0 {
		return reply
	}
	if op.PrevKV {
		s.visit(op.Interval, s.present(), func(r row) bool {
			reply.Prev = append(reply.Prev, s.pair(r, false))
			return true
		})
	}
	s.addPending(op.Interval, 0, uint32(c.live))
	s.counts().clear(c)
	return reply
}

// deletesLongRange reports whether an operation may have had to wait for a count.
func (s *store) deletesLongRange(op Op) bool {
	rows := directRows
	if _, ok := withoutTable(op).(Txn); ok {
		rows = minDirectRows
	}
	return protocol.Has(s.protocol, protocol.CountedDeletes) && contains(op, func(o Op) bool {
		return len(s.longRanges([]Op{o}, rows)) > 0
	})
}

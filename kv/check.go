package kv

import "github.com/tagma-db/tagma/internal/cluster/protocol"

// check finds whatever could make one of the operations fail, before the first
// writes, and sets aside the room of the previous pairs that they ask for. It
// looks at the state before all of them, and at what is put before it is deleted; a
// pair that two deletes cover is counted twice.
func (s *store) check(ops []Op) Code {
	if code := s.definition().check(ops); code != CodeOK {
		return code
	}
	deletes, ranges := 0, rangeDeletes(ops)
	s.mayDefer = ranges > 0 && protocol.Has(s.protocol, protocol.LargeOperations) && len(s.pending())+ranges <= maxPending
	var puts []placed
	sorted := false // puts is filled for the first delete that asks for previous pairs
	for i, op := range ops {
		var prev Interval
		switch op := op.(type) {
		case Range:
			switch {
			case s.skipped(op.Revision):
				return CodeCompacted
			case op.Revision > s.revision:
				return CodeFutureRevision
			case op.Revision > 0 && op.Revision < s.compacted:
				return CodeCompacted
			}
			continue
		case Put:
			if code := s.checkPut(op); code != CodeOK {
				return code
			}
			if !op.PrevKV {
				continue
			}
			prev = Interval{Key: op.Key}
		case DeleteRange:
			if code := s.checkCreated(op.Interval); code != CodeOK {
				return code
			}
			c := s.counted.of(op.Interval)
			if c == nil {
				deletes = s.countDeletes(op, deletes, ranges)
			}
			if deletes > maxDeletes {
				return CodeTooManyKeys
			}
			if !op.PrevKV {
				continue
			}
			prev = op.Interval
			if !sorted {
				puts, sorted = sortedPuts(ops), true
			}
			for _, p := range prev.covered(puts) {
				if p.at < i {
					s.room -= minKV + len(p.key) + len(ops[p.at].(Put).Value)
				}
			}
			if c != nil {
				if !s.reserveCounted(c, ops[:i]) {
					return CodeAnswerTooLarge
				}
				continue
			}
		}
		if s.reserveRoom(prev); s.room < 0 {
			return CodeAnswerTooLarge
		}
	}
	return CodeOK
}

// reserveRoom sets aside the room of the present pairs of an interval.
func (s *store) reserveRoom(keys Interval) {
	s.visit(keys, s.revision, func(r row) bool {
		s.room -= minKV + len(keyOf(r.stem)) + len(s.value(r))
		if !keys.single() {
			s.spend(loadedRows)
		}
		return s.room >= 0
	})
}

// countDeletes adds the keys that a delete must remove directly to those of earlier ones.
func (s *store) countDeletes(op DeleteRange, deletes, ranges int) int {
	s.visit(op.Interval, s.revision, func(r row) bool {
		if s.mayDefer {
			return ranges > 1 // several could pass the same rows again and again
		}
		deletes += 1 + len(r.stem)/longKey
		if !op.single() {
			s.spend(keyRows)
		}
		return deletes <= maxDeletes
	})
	return deletes
}

// rangeDeletes counts the deletes of more than one key.
func rangeDeletes(ops []Op) (count int) {
	for _, op := range ops {
		if d, ok := op.(DeleteRange); ok && !d.single() {
			count++
		}
	}
	return count
}

// checkPut finds what a put needs and is not there.
func (s *store) checkPut(op Put) Code {
	if code := s.checkCreate(op); code != CodeOK {
		return code
	}
	if code := s.checkCreated(Key(op.Key)); code != CodeOK {
		return code
	}
	if op.IgnoreValue || op.IgnoreLease {
		found := false
		s.visit(Interval{Key: op.Key}, s.revision, func(row) bool {
			found = true
			return false
		})
		if !found {
			return CodeKeyNotFound
		}
	}
	if op.Lease == 0 {
		return CodeOK
	}
	switch l, ok := s.lease(op.Lease); {
	case !ok, s.reaches().excludeShard(op.Lease):
		return CodeLeaseNotFound
	case !protocol.Has(s.protocol, protocol.LargeOperations) && l.weight > maxHeld:
		return CodeLeaseFull
	case s.leasesPermanentKey(op):
		return CodePermanent
	}
	return CodeOK
}

package kv

import "github.com/tagma-db/tagma/internal/state/readindex"

// An indexed read is an unordered read whose answers must match although the replicas have executed different
// numbers of slots (see package readindex). It differs from other reads in four ways:
//
//   - The replica may name an earlier revision, which then counts as the present one, also for compares.
//   - A Part ends after a number of keys and not of rows. Rows include later versions and history that is not
//     swept yet, so replicas would end it at different keys.
//   - A range with a limit takes its count from an earlier one. If /jobs/ had 10,000 keys at revision 70, and
//     revisions 71 to 75 have created two of them and deleted one, it has 10,001 without a scan.
//   - A page of changes ends regardless of the changes of other keys, so a replica may find it in any way (changesearch.go).
//
// An ordered read does none of this, because its cost is part of the replicated state.

// enterScope prepares an indexed read, and reports whether the operation may be one.
func (s *store) enterScope(scope *readindex.Scope, op Op) bool {
	s.scope = scope
	if scope.Revision != 0 && scope.Revision != s.revision {
		s.revision, s.past = scope.Revision, true
	}
	return !contains(op, func(o Op) bool {
		switch o := o.(type) {
		case Range, Barrier, Changes, KeyChanges, ChangeLog, Versions:
			return false
		case Access:
			return o.Do != AccessStatus
		}
		return true
	})
}

// endingPart returns a yield that ends the visit after the keys of one Part.
func (s *store) endingPart(yield func(row) bool) func(row) bool {
	left := partRows
	return func(r row) bool {
		left -= 1 + len(r.stem)/64
		if left < 0 {
			s.rest = keyOf(r.stem)
			return false
		}
		return yield(r)
	}
}

// countsSeparately reports whether a range returns only its first keys, or none, and yet counts all of them.
// A Part that names its revision continues a list, and counts no further than it reads.
func (op *Range) countsSeparately() bool {
	ascending := op.SortBy == TargetKey && !op.Descending
	filtered := op.MinMod|op.MaxMod|op.MinCreate|op.MaxCreate != 0
	continues := op.Part && op.Revision > 0
	return (op.Limit > 0 || op.CountOnly) && !op.NoCount && !op.single() && ascending && !filtered && !continues && op.Before == 0
}

// rangeThenCount answers such a range.
func (s *store) rangeThenCount(op Range) (reply RangeReply) {
	if !op.CountOnly {
		op.NoCount = true
		reply = s.rangeKeys(op)
		if !reply.More || len(reply.Rest) > 0 {
			reply.Count = int64(len(reply.KVs))
			return reply
		}
	}
	revision := op.Revision
	if revision <= 0 {
		revision = s.revision
	}
	count, ok := s.recallCount(op.Interval, revision)
	if !ok {
		s.visit(op.Interval, revision, func(row) bool {
			count++
			return true
		})
	}
	if s.left >= 0 {
		s.scope.Learned = append(s.scope.Learned, readindex.Count{Key: string(op.Key), End: string(op.End), Revision: revision, Keys: count})
	}
	reply.Count = count
	return reply
}

// recallCount derives a count from that of another revision and the changes in between. It gives up
// if those are incomplete, or cost more to read than the keys.
func (s *store) recallCount(keys Interval, revision int64) (count int64, ok bool) {
	known, ok := s.scope.Recall(keys.Key, keys.End)
	from, to := min(known.Revision, revision), max(known.Revision, revision)
	if !ok || to-from > known.Keys {
		return 0, false
	}
	if changesComplete := from >= s.compacted && len(s.pending()) == 0; !changesComplete {
		return 0, false
	}
	var growth int64
	left := known.Keys
	s.rows.Scan(changeKey(from+1, 0), changeKey(to+1, 0), func(_, value []byte) bool {
		kind, replaced, key, _ := splitChange(value)
		switch existed, exists := replaced != (suffix{}), kind != kindTombstone; {
		case existed == exists || !keys.Contains(key):
		case exists:
			growth++
		default:
			growth--
		}
		left -= int64(1 + len(value)/64)
		return left >= 0
	})
	if left < 0 {
		return 0, false
	}
	if revision < known.Revision {
		growth = -growth
	}
	return known.Keys + growth, true
}

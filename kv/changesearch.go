package kv

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/state/readindex"
)

// searchRows is the cost at which a search first changes its method, and from which its result is worth remembering.
const searchRows = 256

// changeSearch finds the changes of some keys for an indexed read.
//
// # The problem
//
// There are two ways to find them: pass the changes of all keys, or pass the versions of these keys. Either
// may take a million rows where the other takes ten, and the store does not know which. Both are long if a
// prefix is large and has been quiet in a busy keyspace. After a restart, a thousand clients ask for just that.
//
// # The steps
//
//  1. The replica may remember the rows for a part of the revisions. Those are only looked up.
//  2. For the other revisions the search tries both ways in turn, each time with a higher limit.
//  3. If that has passed many rows in vain, the replica remembers what was found.
//
// For example, a read of /jobs/ in revisions 100 to 9,000 passes 8,901 changes and finds two. A later one of revisions
// 95 to 9,010 passes 15 changes, and looks up those two.
//
// Every way yields the same rows, and none of other keys, so the answer does not depend on what a replica remembers.
type changeSearch struct {
	s     *store
	keys  Interval
	yield func(row, value []byte) bool

	found  []string // the rows that yield has taken; a page bounds them
	end    []byte   // the row that it has not, or nil
	wasted int      // the cost of the rows that were passed in vain
}

// searchChanges yields the change rows of some keys in [lo, hi), in order.
func (s *store) searchChanges(keys Interval, lo, hi []byte, yield func(row, value []byte) bool) {
	q := changeSearch{s: s, keys: keys, yield: yield}
	from, to := string(lo), string(hi)
	if known := s.scope.RecallChanges(keys.Key, keys.End); known == nil || known.Hi <= from || to <= known.Lo {
		q.search(lo, hi)
	} else if q.search(lo, []byte(known.Lo)) && q.lookUp(known.Between(from, to)) {
		q.search([]byte(known.Hi), hi)
	}
	if q.end != nil {
		to = string(q.end)
	}
	if q.wasted >= searchRows {
		s.scope.Found = &readindex.ChangeRows{Key: string(keys.Key), End: string(keys.End), Lo: from, Hi: to, Rows: q.found}
	}
}

// search is step 2. Like the following methods, it reports whether the read wants more.
func (q *changeSearch) search(lo, hi []byte) bool {
	for limit := searchRows; bytes.Compare(lo, hi) < 0; limit *= 4 {
		var more bool
		if lo, more = q.passChanges(lo, hi, limit); !more || lo == nil {
			return more
		}
		rows, left := q.s.findChanges(q.keys, lo, hi, limit)
		if left < 0 {
			continue
		}
		q.wasted += limit - left - len(rows)
		names := make([]string, len(rows))
		for i, row := range rows {
			names[i] = string(row)
		}
		slices.Sort(names)
		return q.lookUp(names)
	}
	return true
}

// passChanges stops once the changes of other keys have cost a limit. It returns the next row then, and otherwise nil.
func (q *changeSearch) passChanges(lo, hi []byte, limit int) (next []byte, more bool) {
	q.s.rows.Scan(lo, hi, func(row, value []byte) bool {
		if _, _, key, _ := splitChange(value); q.keys.Contains(key) {
			return q.give(row, value)
		}
		cost := 1 + len(value)/64
		q.wasted += cost
		if limit -= cost; limit < 0 {
			next = append(bytes.Clone(row), 0)
		}
		return next == nil
	})
	return next, q.end == nil && !q.s.scope.Spent()
}

func (q *changeSearch) lookUp(rows []string) bool {
	for _, name := range rows {
		row := []byte(name)
		value, ok := q.s.rows.Get(row) // a shard sweeps the rows of the keys that a split has taken from it
		if q.s.scope.Spent() || ok && !q.give(row, value) {
			return false
		}
	}
	return true
}

func (q *changeSearch) give(row, value []byte) bool {
	name := string(row)
	if !q.yield(row, value) {
		q.end = []byte(name)
		return false
	}
	q.found = append(q.found, name)
	return true
}
